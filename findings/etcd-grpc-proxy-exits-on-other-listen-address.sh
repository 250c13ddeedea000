#!/usr/bin/env bash
# etcd: the gRPC proxy exits after 5 s if only --listen-addr is changed, although its member is healthy.
#
# Package:   go.etcd.io/etcd/server/v3 v3.6.18 (Go module proxy). Also v3.5.37, but not v3.7.5.
# Behaviour: at startup, the proxy dials itself at --advertise-client-url, whose default remains 127.0.0.1:23790.
# Expected:  the proxy serves on its listen address, or its error names the missing flag.
# Seen:      status 1: context deadline exceeded
# Remedy:    set --advertise-client-url together with --listen-addr.
#
# Exits with status 0 if the behaviour reproduces, and 1 otherwise.
set -euo pipefail
directory=$(mktemp -d)
pids=()
trap '((${#pids[@]} == 0)) || kill "${pids[@]}"; wait; rm -rf "$directory"' EXIT
cd "$directory"
member=http://127.0.0.1:23946

printf 'module finding\ngo 1.21\nrequire go.etcd.io/etcd/server/v3 v3.6.18\n' >go.mod
CGO_ENABLED=0 go build -mod=mod -gcflags=all=-dwarf=false -o etcd go.etcd.io/etcd/server/v3
./etcd --listen-client-urls $member --advertise-client-urls $member --listen-peer-urls http://127.0.0.1:23947 2>log &
pids+=($!)
curl --silent --fail --retry 30 --retry-all-errors --retry-delay 1 $member/health >log

status=0
timeout 30 ./etcd grpc-proxy start --endpoints $member --listen-addr 127.0.0.1:23948 2>proxy.log || status=$?
seen="status $status: $(tail -1 proxy.log)"
echo "$seen"
[[ $seen == "status 1: context deadline exceeded" ]]
