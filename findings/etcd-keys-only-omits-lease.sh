#!/usr/bin/env bash
# etcd: a keys-only read reports a leased key as having no lease, unless the read is sorted by value.
#
# Package:   go.etcd.io/etcd/server/v3 v3.7.5
# Expected:  keys_only omits only the value, as in 3.5 and 3.6.
# Seen:      full: 7, keys only: 0, keys only sorted by value: 7
# Remedy:    take lease IDs from full reads.
#
# Needs Go and curl. Fails if the output changes.
set -euo pipefail
directory=$(mktemp -d)
pid=
trap '[[ -z $pid ]] || kill "$pid"; wait; rm -rf "$directory"' EXIT
cd "$directory"
url=http://127.0.0.1:23891
post() { curl -sf "$url/v3/$1" -d "$2"; }

printf 'module finding\ngo 1.21\nrequire go.etcd.io/etcd/server/v3 v3.7.5\n' >go.mod
CGO_ENABLED=0 go build -mod=mod -gcflags=all=-dwarf=false -o etcd go.etcd.io/etcd/server/v3
./etcd --listen-client-urls $url --advertise-client-urls $url --listen-peer-urls http://127.0.0.1:23892 2>log &
pid=$!
curl -sf --retry 30 --retry-delay 1 --retry-all-errors "$url/health" >/dev/null

lease() { [[ $1 == *'"kvs"'* ]] && if [[ $1 =~ \"lease\":\"([0-9]+) ]]; then echo "${BASH_REMATCH[1]}"; else echo 0; fi; }
post lease/grant '{"ID":7,"TTL":600}' >/dev/null
post kv/put '{"key":"YQ==","value":"YQ==","lease":7}' >/dev/null
full=$(post kv/range '{"key":"YQ=="}')
keys=$(post kv/range '{"key":"YQ==","keys_only":true}')
sorted=$(post kv/range '{"key":"YQ==","keys_only":true,"sort_target":"VALUE"}')
seen="full: $(lease "$full"), keys only: $(lease "$keys"), keys only sorted by value: $(lease "$sorted")"
echo "$seen"
[[ $seen == "full: 7, keys only: 0, keys only sorted by value: 7" ]]
