#!/usr/bin/env bash
# etcd: after a successful compaction at revision 0, HashKV of the current revision no longer reflects writes.
#
# Package:   go.etcd.io/etcd/server/v3 v3.7.5
# Expected:  HashKV without a revision hashes the current store, so every put changes the result.
# Seen:      before compaction: changed, after compaction: unchanged
# Remedy:    pass an explicit revision to HashKV.
#
# Needs Go and curl. Fails if the output changes.
set -euo pipefail
directory=$(mktemp -d)
pid=
trap '[[ -z $pid ]] || kill "$pid"; wait; rm -rf "$directory"' EXIT
cd "$directory"
url=http://127.0.0.1:23901
post() { curl -sf "$url/v3/$1" -d "$2"; }

printf 'module finding\ngo 1.21\nrequire go.etcd.io/etcd/server/v3 v3.7.5\n' >go.mod
CGO_ENABLED=0 go build -mod=mod -gcflags=all=-dwarf=false -o etcd go.etcd.io/etcd/server/v3
./etcd --listen-client-urls $url --advertise-client-urls $url --listen-peer-urls http://127.0.0.1:23902 2>log &
pid=$!
curl -sf --retry 30 --retry-delay 1 --retry-all-errors "$url/health" >/dev/null

current_hash() { post maintenance/hashkv '{}' | grep -o '"hash":[0-9]*'; }
effect_of_put() {
  local old new
  old=$(current_hash) && post kv/put '{"key":"YQ==","value":"YQ=="}' >/dev/null && new=$(current_hash) || return
  if [[ $old == "$new" ]]; then echo unchanged; else echo changed; fi
}
before=$(effect_of_put)
post kv/compaction '{"revision":0,"physical":true}' >/dev/null
seen="before compaction: $before, after compaction: $(effect_of_put)"
echo "$seen"
[[ $seen == "before compaction: changed, after compaction: unchanged" ]]
