apiVersion: v2
name: quorate
description: A Quorate cluster with mutual TLS and RBAC
# Both equal the version in package.json.
version: 0.3.0
appVersion: 0.3.0
kubeVersion: ">=1.27.0-0"
