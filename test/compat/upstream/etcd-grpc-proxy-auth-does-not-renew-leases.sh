#!/usr/bin/env bash
# etcd: with auth enabled, a keepalive through the gRPC proxy succeeds but does not renew a lease that has keys.
#
# Package:   etcd 3.7, from scripts/get-etcd
# Behaviour: root grants a lease of 300 s and attaches a key. Five seconds later, it sends a keepalive through the proxy,
#            and then one to the member. Only the second restores the TTL.
# Expected:  both renew the lease, or the first fails.
# Seen:      through the proxy: not renewed, directly: renewed
# Remedy:    send keepalives to a member, or through a proxy that forwards the client's token.
#
# Exits with status 0 if the behaviour reproduces, and 1 otherwise.
set -euo pipefail
PATH=$("$(dirname "$0")/../../../scripts/get-etcd" 3.7):$PATH
directory=$(mktemp -d)
pids=()
trap '((${#pids[@]} == 0)) || kill "${pids[@]}"; wait; rm -rf "$directory"' EXIT
cd "$directory"
member=http://127.0.0.1:23896
proxy=127.0.0.1:23898

ctl() { etcdctl --dial-timeout 30s --command-timeout 30s --endpoints "$@"; }
etcd --listen-client-urls $member --advertise-client-urls $member --listen-peer-urls http://127.0.0.1:23897 2>log &
pids+=($!)
{ ctl $member user add root:secret && ctl $member user grant-role root root && ctl $member auth enable; } >log
etcd grpc-proxy start --endpoints $member --listen-addr $proxy 2>log &
pids+=($!)
export ETCDCTL_USER=root:secret

lease=$(ctl $proxy lease grant 300 | cut -d' ' -f2)
ctl $proxy put a b --lease "$lease" >log
remaining() { ctl $member lease timetolive "$lease" | sed -E 's/.*remaining\(([0-9]+)s\).*/\1/'; }
renew() {
  local before
  sleep 5
  before=$(remaining)
  ctl "$1" lease keep-alive --once "$lease" >log || { echo failed; return; }
  if (($(remaining) > before)); then echo renewed; else echo "not renewed"; fi
}
seen="through the proxy: $(renew $proxy), directly: $(renew $member)"
echo "$seen"
[[ $seen == "through the proxy: not renewed, directly: renewed" ]]
