#!/usr/bin/env bash
# etcd: the gRPC proxy keeps renewing a lease after its client has stopped sending keepalives.
#
# Package:   etcd 3.7, from scripts/get-etcd
# Behaviour: two leases have a TTL of 12 s. A client sends one keepalive for each, directly and through the proxy, and then
#            keeps both streams open without sending more, as a frozen process does.
# Expected:  both leases have expired after 16 s.
# Seen:      after 16 s: directly: expired, through the proxy: alive
# Remedy:    expect the locks of a frozen client to outlast their TTL behind this proxy, or connect to the members.
#
# Exits with status 0 if the behaviour reproduces, and 1 otherwise.
set -euo pipefail
PATH=$("$(dirname "$0")/../../../scripts/get-etcd" 3.7):$PATH
directory=$(mktemp -d)
pids=()
trap '((${#pids[@]} == 0)) || kill "${pids[@]}"; wait; rm -rf "$directory"' EXIT
cd "$directory"
member=http://127.0.0.1:23916
proxy=127.0.0.1:23918

ready() { curl --silent --fail --retry 30 --retry-all-errors --retry-delay 1 "$1/health" >log; }
etcd --listen-client-urls $member --advertise-client-urls $member --listen-peer-urls http://127.0.0.1:23917 2>log &
pids+=($!)
ready $member
etcd grpc-proxy start --endpoints $member --listen-addr $proxy 2>log &
pids+=($!)
ready http://$proxy

cat >leases.mjs <<'END'
import { once } from "node:events";
import { connect } from "node:http2";
import { setTimeout as sleep } from "node:timers/promises";
const [member, proxy] = process.argv.slice(2);
const post = async (path, body) => (await fetch(member + path, { method: "POST", body: JSON.stringify(body) })).json();
async function renewOnce(endpoint, id) {
  await post("/v3/lease/grant", { ID: id, TTL: 12 });
  const headers = { ":method": "POST", ":path": "/etcdserverpb.Lease/LeaseKeepAlive", "content-type": "application/grpc" };
  const stream = connect(endpoint).request(headers);
  // A gRPC frame with LeaseKeepAliveRequest { ID: id }.
  stream.write(Buffer.of(0, 0, 0, 0, 2, 8, id));
  await once(stream, "data");
}
const state = async (id) => ((await post("/v3/lease/timetolive", { ID: id })).TTL === "-1" ? "expired" : "alive");
await renewOnce(member, 1);
await renewOnce(proxy, 2);
await sleep(16_000);
console.log(`after 16 s: directly: ${await state(1)}, through the proxy: ${await state(2)}`);
process.exit(0);
END
seen=$(node leases.mjs $member http://$proxy)
echo "$seen"
[[ $seen == "after 16 s: directly: expired, through the proxy: alive" ]]
