#!/usr/bin/env bash
# Helm: a null in a parent chart's values.yaml does not delete the default of a dependency.
#
# Package:   conda-forge kubernetes-helm 4.2.0
# Expected:  the key is deleted, as it is when the same file is passed with --values.
# Seen:      from values.yaml: {"group":1,"user":1}, with --values: {"group":1}
# Remedy:    pass the null with --values or --set.
#
# Needs micromamba. Fails if the output changes.
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"

micromamba create --yes --quiet --prefix "$directory/env" --override-channels --channel conda-forge kubernetes-helm=4.2.0 >&2
export PATH=$directory/env/bin:$PATH HOME=$directory

mkdir -p parent/charts/child/templates
echo '{ apiVersion: v2, name: parent, version: 1.0.0, dependencies: [{ name: child, version: 1.0.0 }] }' >parent/Chart.yaml
echo 'child: { ids: { user: null } }' >parent/values.yaml
echo '{ apiVersion: v2, name: child, version: 1.0.0 }' >parent/charts/child/Chart.yaml
echo 'ids: { user: 1, group: 1 }' >parent/charts/child/values.yaml
echo 'ids: {{ toJson .Values.ids }}' >parent/charts/child/templates/ids.yaml
ids() { helm template parent "$@" | sed -n 's/^ids: //p'; }

seen="from values.yaml: $(ids), with --values: $(ids --values parent/values.yaml)"
echo "$seen"
[[ $seen == 'from values.yaml: {"group":1,"user":1}, with --values: {"group":1}' ]]
