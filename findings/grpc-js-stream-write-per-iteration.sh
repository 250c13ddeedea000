#!/usr/bin/env bash
# grpc-js: a client stream sends at most one message per event loop iteration, however small the messages are.
#
# Package:   @grpc/grpc-js 1.14.7 (npm), Node 20.20.2
# Behaviour: each write waits until the previous one has been flushed to the socket. 1,000 messages of 8 bytes, written in one
#            synchronous loop, therefore need about 1,000 iterations. In a process whose iterations take 10 ms, renewing 1,000
#            leases on one LeaseKeepAlive stream takes 10 s.
# Expected:  the 13 kB fit in the flow control window, and are sent within a few iterations.
# Seen:      1000 messages received after 999 event loop iterations
# Remedy:    use several streams, or acknowledge writes to the HTTP/2 stream before they are flushed.
#
# Ends with status 0 while this is so, with 1 once grpc-js does something else.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
npm install --silent --no-audit --no-fund --prefix . @grpc/grpc-js@1.14.7
cat >main.mjs <<'JS'
import { once } from "node:events";
import { promisify } from "node:util";
import grpc from "@grpc/grpc-js";

const count = 1000;
const raw = (bytes) => bytes;
const path = "/demo.Demo/Stream";
let received = 0;
let iterations = 0;
const server = new grpc.Server();
const handle = (call) => {
  call.sendMetadata(new grpc.Metadata());
  call.on("data", () => {
    if (++received < count) return;
    console.log(`${count} messages received after ${iterations} event loop iterations`);
    process.exit(iterations > count / 2 ? 0 : 1);
  });
};
server.register(path, handle, raw, raw, "bidi");
const port = await promisify(server.bindAsync.bind(server))("127.0.0.1:0", grpc.ServerCredentials.createInsecure());
const call = new grpc.Client(`127.0.0.1:${port}`, grpc.credentials.createInsecure()).makeBidiStreamRequest(path, raw, raw);
await once(call, "metadata");
const countIteration = () => setImmediate(() => countIteration(iterations++));
countIteration();
for (let index = 0; index < count; index++) call.write(Buffer.alloc(8));
JS
node main.mjs
