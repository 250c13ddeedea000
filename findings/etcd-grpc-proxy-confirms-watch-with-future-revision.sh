#!/usr/bin/env bash
# etcd: the gRPC proxy confirms a coalesced watch with a header revision that the store has not reached.
#
# Package:   go.etcd.io/etcd/server/v3 v3.7.5 (Go module proxy)
# Behaviour: the store is at revision 1. Two watches of one key start at revision 2, as they do after a listing. The
#            member confirms the first. The proxy confirms the second, and reports the start revision in the header.
# Expected:  both headers have the store's revision, 1.
# Seen:      header revisions: 1, 2
# Remedy:    ignore the revision of a confirmation that has no cluster ID.
#
# Exits with status 0 if the behaviour reproduces, and 1 otherwise.
set -euo pipefail
directory=$(mktemp -d)
pids=()
trap '((${#pids[@]} == 0)) || kill "${pids[@]}"; wait; rm -rf "$directory"' EXIT
cd "$directory"
member=http://127.0.0.1:23906
proxy=127.0.0.1:23908

printf 'module finding\ngo 1.21\nrequire go.etcd.io/etcd/server/v3 v3.7.5\n' >go.mod
CGO_ENABLED=0 go build -mod=mod -gcflags=all=-dwarf=false -o etcd go.etcd.io/etcd/server/v3
ready() { curl --silent --fail --retry 30 --retry-all-errors --retry-delay 1 "$1/health" >log; }
./etcd --listen-client-urls $member --advertise-client-urls $member --listen-peer-urls http://127.0.0.1:23907 2>log &
pids+=($!)
ready $member
./etcd grpc-proxy start --endpoints $member --listen-addr $proxy 2>log &
pids+=($!)
ready http://$proxy

cat >watch.mjs <<'END'
import { once } from "node:events";
import { connect } from "node:http2";
const headers = { ":method": "POST", ":path": "/etcdserverpb.Watch/Watch", "content-type": "application/grpc" };
const stream = connect(process.argv[2]).request(headers);
async function watch() {
  // A gRPC frame with WatchRequest { create_request { key: "a", start_revision: 2 } }.
  stream.write(Buffer.from("00000000070a050a01611802", "hex"));
  const [frame] = await once(stream, "data");
  // The response begins with its header, whose fields are all varints. Field 3 is the revision.
  let offset = 7;
  while (frame[offset++] !== 0x18) while (frame[offset++] >= 0x80);
  return frame[offset];
}
console.log(`header revisions: ${await watch()}, ${await watch()}`);
process.exit(0);
END
seen=$(node watch.mjs http://$proxy)
echo "$seen"
[[ $seen == "header revisions: 1, 2" ]]
