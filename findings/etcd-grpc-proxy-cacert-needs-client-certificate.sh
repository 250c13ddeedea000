#!/usr/bin/env bash
# etcd: a gRPC proxy that serves TLS does not start with --cacert unless it also has a client certificate.
#
# Package:   go.etcd.io/etcd/server/v3 v3.7.5 (Go module proxy)
# Behaviour: a member serves TLS and asks for no client certificate. A proxy gets --cacert to verify the member, and
#            --cert-file and --key-file for its own listener. It exits with an error that names neither a file nor a flag.
# Expected:  the proxy starts, as etcdctl works with --cacert alone.
# Seen:      open : no such file or directory
# Remedy:    add --cert and --key with any certificate that has no common name.
#
# Exits with status 0 if the behaviour reproduces, and 1 otherwise.
set -euo pipefail
directory=$(mktemp -d)
pids=()
trap '((${#pids[@]} == 0)) || kill "${pids[@]}"; wait; rm -rf "$directory"' EXIT
cd "$directory"
url=https://127.0.0.1:23893

printf 'module finding\ngo 1.21\nrequire go.etcd.io/etcd/server/v3 v3.7.5\n' >go.mod
CGO_ENABLED=0 go build -mod=mod -gcflags=all=-dwarf=false -o etcd go.etcd.io/etcd/server/v3
openssl req -x509 -newkey rsa:2048 -nodes -subj /O=finding -addext subjectAltName=IP:127.0.0.1 -keyout key.pem -out cert.pem 2>log
tls=(--cert-file cert.pem --key-file key.pem)
responds() { curl -s --cacert cert.pem --retry 30 --retry-delay 1 --retry-all-errors "$1/health" >/dev/null; }
./etcd "${tls[@]}" --listen-client-urls $url --advertise-client-urls $url --listen-peer-urls http://127.0.0.1:23894 2>log &
pids+=($!)
responds $url

proxy=(./etcd grpc-proxy start --endpoints $url --listen-addr 127.0.0.1:23895 --cacert cert.pem "${tls[@]}")
seen=$(timeout 30 "${proxy[@]}" 2>&1 | tail -n 1) || true
echo "with --cacert alone: $seen"
"${proxy[@]}" --cert cert.pem --key key.pem 2>log &
pids+=($!)
responds https://127.0.0.1:23895
echo "with --cert and --key: it serves"
[[ $seen == "open : no such file or directory" ]]
