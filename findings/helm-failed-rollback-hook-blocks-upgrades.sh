#!/usr/bin/env bash
# Helm: a pre-rollback hook that fails leaves the release pending, although Helm has exited.
#
# Package:   conda-forge kubernetes-helm 4.2.0, with kubernetes-server 1.34.3
# Expected:  the new revision is marked as failed, as after a pre-upgrade hook that fails, and the next upgrade works.
# Seen:      after the upgrade: failed, after the rollback: pending-rollback, next upgrade: another operation
# Remedy:    roll back to the deployed revision, which Helm still accepts.
#
# Needs micromamba, curl and openssl. Fails if the output changes.
set -euo pipefail
directory=$(mktemp -d)
pids=()
trap '((${#pids[@]} == 0)) || kill -9 "${pids[@]}"; wait 2>/dev/null; rm -rf "$directory"' EXIT
cd "$directory"

micromamba create --yes --quiet --prefix "$directory/env" --override-channels --channel conda-forge \
  kubernetes-helm=4.2.0 kubernetes-server=1.34.3 etcd=3.4.16 >&2
export PATH=$directory/env/bin:$PATH HOME=$directory KUBECONFIG=$directory/none
export HELM_KUBEAPISERVER=https://127.0.0.1:23862 HELM_KUBETOKEN=token HELM_KUBEINSECURE_SKIP_TLS_VERIFY=true
store=http://127.0.0.1:23860
etcd --listen-client-urls $store --advertise-client-urls $store --listen-peer-urls http://127.0.0.1:23861 >etcd.log 2>&1 &
pids+=($!)
openssl genrsa -out key 2048 2>/dev/null
echo token,admin,1,system:masters >tokens
kube-apiserver --etcd-servers $store --cert-dir . --bind-address 127.0.0.1 --secure-port 23862 --advertise-address 192.0.2.1 \
  --token-auth-file tokens --service-account-key-file key --service-account-signing-key-file key \
  --service-account-issuer https://test >api.log 2>&1 &
pids+=($!)
curl -sfk --retry 60 --retry-delay 1 --retry-all-errors -H 'Authorization: Bearer token' $HELM_KUBEAPISERVER/readyz >/dev/null

# No controller runs the Job, so the hook times out.
mkdir -p chart/templates
printf 'apiVersion: v2\nname: chart\nversion: 1.0.0\n' >chart/Chart.yaml
cat >chart/templates/hook.yaml <<'YAML'
apiVersion: batch/v1
kind: Job
metadata: { name: hook, annotations: { helm.sh/hook: "pre-upgrade,pre-rollback" } }
spec: { template: { spec: { restartPolicy: Never, containers: [{ name: a, image: a }] } } }
YAML
status() { helm status a | sed -n 's/^STATUS: //p'; }
helm install a chart >/dev/null
helm upgrade a chart --timeout 2s >/dev/null 2>&1 || seen="after the upgrade: $(status)"
helm rollback a 1 --timeout 2s >/dev/null 2>&1 || seen+=", after the rollback: $(status)"
helm upgrade a chart --no-hooks >log 2>&1 || seen+=", next upgrade: $(grep -o -m1 'another operation' log)"
echo "$seen"
[[ $seen == "after the upgrade: failed, after the rollback: pending-rollback, next upgrade: another operation" ]]
