apiVersion: v2
name: quorate
description: A Quorate cluster with mutual TLS and RBAC
# Both equal the version in package.json.
version: 1.0.0-rc.1
appVersion: 1.0.0-rc.1
kubeVersion: ">=1.27.0-0"
