#!/usr/bin/env bash
# etcd: a watch that starts one revision in the past gets even its new events up to 100 ms late.
#
# Package:   go.etcd.io/etcd/server/v3 v3.7.5 (Go module proxy)
# Behaviour: a client creates a watch of one key, waits for the confirmation, puts that key and waits for the event. The
#            watch starts either now, or at the latest revision, which changed only another key.
# Expected:  both take about as long as the put, because the second watch has no event to catch up with.
# Seen:      median of 21: under 25 ms from now, over 50 ms from the latest revision. A periodic loop serves every watch
#            whose start revision is not in the future.
# Remedy:    watch from now, and read the key again after the confirmation.
#
# Exits with status 0 if the behaviour reproduces, and 1 otherwise.
set -euo pipefail
directory=$(mktemp -d)
pids=()
trap '((${#pids[@]} == 0)) || kill "${pids[@]}"; wait; rm -rf "$directory"' EXIT
cd "$directory"
member=http://127.0.0.1:23916

printf 'module finding\ngo 1.21\nrequire go.etcd.io/etcd/server/v3 v3.7.5\n' >go.mod
CGO_ENABLED=0 go build -mod=mod -gcflags=all=-dwarf=false -o etcd go.etcd.io/etcd/server/v3
./etcd --listen-client-urls $member --advertise-client-urls $member --listen-peer-urls http://127.0.0.1:23917 2>log &
pids+=($!)
curl --silent --fail --retry 30 --retry-all-errors --retry-delay 1 $member/health >log

cat >watch.mjs <<'END'
const post = (path, body) => fetch(`${process.argv[2]}/v3/${path}`, { method: "POST", body: JSON.stringify(body) });
const put = async (key) => (await (await post("kv/put", { key: btoa(key) })).json()).header.revision;
async function delayMs(key, isFromPast) {
  const latest = await put("other");
  const request = { key: btoa(key), start_revision: isFromPast ? latest : 0 };
  const responses = (await post("watch", { create_request: request })).body.getReader();
  await responses.read();
  const startMs = performance.now();
  await put(key);
  await responses.read();
  const elapsedMs = performance.now() - startMs;
  await responses.cancel();
  return elapsedMs;
}
async function medianMs(isFromPast) {
  const delays = [];
  for (let index = 0; index < 21; index++) delays.push(await delayMs(`${isFromPast}/${index}`, isFromPast));
  return Math.round(delays.sort((a, b) => a - b)[10]);
}
const [now, past] = [await medianMs(false), await medianMs(true)];
console.log(`median delay: ${now} ms from now, ${past} ms from the latest revision`);
process.exit(now < 25 && past > 50 ? 0 : 1);
END
node watch.mjs $member
