#!/usr/bin/env bash
# Kubernetes: the rolling update of a Parallel StatefulSet deletes a ready pod while one with a lower ordinal is not ready.
#
# Package:   conda-forge kubernetes-server 1.34.3
# Expected:  an update makes no second pod unavailable, with either podManagementPolicy.
# Seen:      with pod 0 of 3 not ready, OrderedReady waits, but Parallel replaces pod 2. With the feature gate
#            MaxUnavailableStatefulSet both wait, even if pod 2 is the one that is not ready and the update would repair it.
# Remedy:    check the pods before an update, or use the OnDelete strategy.
#
# Needs micromamba, curl and openssl. Fails if the output changes.
set -euo pipefail
directory=$(mktemp -d)
pids=()
trap '((${#pids[@]} == 0)) || kill -9 "${pids[@]}"; wait 2>/dev/null; rm -rf "$directory"' EXIT
cd "$directory"

micromamba create --yes --quiet --prefix "$directory/env" --override-channels --channel conda-forge \
  kubernetes-server=1.34.3 kubernetes-client=1.34.3 etcd=3.4.16 >&2
export PATH=$directory/env/bin:$PATH HOME=$directory KUBECONFIG=$directory/config
store=http://127.0.0.1:23870 api=https://127.0.0.1:23872
etcd --listen-client-urls $store --advertise-client-urls $store --listen-peer-urls http://127.0.0.1:23871 >etcd.log 2>&1 &
pids+=($!)
openssl genrsa -out key 2048 2>/dev/null
echo token,admin,1,system:masters >tokens
kube-apiserver --etcd-servers $store --cert-dir . --bind-address 127.0.0.1 --secure-port 23872 --advertise-address 192.0.2.1 \
  --token-auth-file tokens --service-account-key-file key --service-account-signing-key-file key \
  --service-account-issuer https://test --disable-admission-plugins ServiceAccount >api.log 2>&1 &
pids+=($!)
curl -sfk --retry 120 --retry-delay 1 --retry-all-errors -H 'Authorization: Bearer token' $api/readyz >/dev/null
cat >config <<YAML
clusters: [{ name: a, cluster: { server: "$api", insecure-skip-tls-verify: true } }]
users: [{ name: a, user: { token: token } }]
contexts: [{ name: a, context: { cluster: a, user: a } }]
current-context: a
YAML

# There is no kubelet, so the script reports the status of the pods.
set_ready() {
  kubectl wait --for create "pod/$1" --timeout 60s
  kubectl patch pod "$1" --subresource status -p "status: { phase: Running, conditions: [{ type: Ready, status: '$2' }] }"
}

update() {
  local name=$1 policy=$2 down=$3
  kubectl create -f - <<YAML
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: $name }
spec:
  replicas: 3
  podManagementPolicy: $policy
  selector: { matchLabels: { set: $name } }
  template: { metadata: { labels: { set: $name } }, spec: { containers: [{ name: a, image: old }] } }
YAML
  for ordinal in 0 1 2; do set_ready "$name-$ordinal" True; done
  kubectl wait --for 'jsonpath={.status.readyReplicas}=3' "statefulset/$name"
  set_ready "$name-$down" False
  kubectl wait --for 'jsonpath={.status.readyReplicas}=2' "statefulset/$name"
  kubectl set image "statefulset/$name" a=new
  kubectl wait --for 'jsonpath={.status.observedGeneration}=2' "statefulset/$name"
  kubectl wait --for create "pod/$name-2"
}

for gate in false true; do
  kube-controller-manager --kubeconfig config --controllers statefulset --leader-elect=false --secure-port 0 \
    --feature-gates MaxUnavailableStatefulSet=$gate >controller.log 2>&1 &
  pids[2]=$!
  for policy in OrderedReady Parallel; do
    for down in 0 2; do
      name=${policy,,}-$gate-$down
      update "$name" $policy $down >/dev/null
      images=$(kubectl get pods -l "set=$name" -o 'jsonpath={.items[*].spec.containers[0].image}')
      echo "gate $gate, $policy, pod $down down: $images" | tee -a seen
    done
  done
  kill -9 "${pids[2]}"
  wait "${pids[2]}" 2>/dev/null || true
  unset 'pids[2]'
done
[[ $(grep new seen) == "gate false, Parallel, pod 0 down: old old new
gate false, Parallel, pod 2 down: old old new" ]]
