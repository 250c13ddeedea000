#!/usr/bin/env bash
# HAProxy: a gRPC call that the server has received is reset with REFUSED_STREAM, so that the client sends it again.
#
# Package:   the installed HAProxy, seen with 2.6.12, and this project's @grpc/grpc-js
# Behaviour: the server reads a complete unary request, and closes its connection without a response. HAProxy, in
#            `mode http`, resets the client's stream with REFUSED_STREAM. By default, grpc-js then repeats the call.
# Expected:  status 502 or another error code. RFC 9113 section 8.7 reserves REFUSED_STREAM for unprocessed requests.
# Seen:      without retries: received 1, Stream refused by server; by default: received 2, OK
# Remedy:    set `grpc.enable_retries` to 0 and treat the outcome as unknown, or use `mode tcp`.
#
# Exits with status 0 if the behaviour reproduces, and 1 otherwise.
set -euo pipefail
modules=$(cd "$(dirname "$0")/../../.." && pwd)/node_modules
directory=$(mktemp -d)
pids=()
trap '((${#pids[@]} == 0)) || kill "${pids[@]}"; wait; rm -rf "$directory"' EXIT
cd "$directory"

ln -s "$modules" node_modules
cat >haproxy.cfg <<'CONFIG'
global
  maxconn 100
listen grpc
  mode http
  timeout connect 5s
  timeout client 30s
  timeout server 30s
  bind 127.0.0.1:23881 proto h2
  server only 127.0.0.1:23882 proto h2
CONFIG
haproxy -db -f haproxy.cfg &
pids+=($!)
until (: </dev/tcp/127.0.0.1/23881) 2>log; do
  kill -0 "${pids[0]}"
  sleep 0.1
done

cat >client.mjs <<'PROGRAM'
import { once } from "node:events";
import http2 from "node:http2";
import grpc from "@grpc/grpc-js";

const sockets = [];
let received = 0;
const server = http2.createServer((request, response) => {
  request.resume().on("end", () => {
    if (request.url.endsWith("/Put") && ++received === 1) {
      for (const socket of sockets) socket.destroy();
      return;
    }
    response.setHeader("content-type", "application/grpc");
    response.addTrailers({ "grpc-status": "0" });
    response.end(Buffer.alloc(5));
  });
});
server.on("connection", (socket) => sockets.push(socket));
await once(server.listen(23882, "127.0.0.1"), "listening");

async function putWith(options) {
  const client = new grpc.Client("127.0.0.1:23881", grpc.credentials.createInsecure(), options);
  const same = (bytes) => bytes;
  const call = (method) =>
    new Promise((resolve) => client.makeUnaryRequest(`/etcdserverpb.KV/${method}`, same, same, Buffer.alloc(0), resolve));
  received = 0;
  await call("Range");
  const error = await call("Put");
  return `received ${received}, ${error?.details ?? "OK"}`;
}
console.log(`without retries: ${await putWith({ "grpc.enable_retries": 0 })}; by default: ${await putWith({})}`);
process.exit(0);
PROGRAM
seen=$(node client.mjs)
echo "$seen"
[[ $seen == "without retries: received 1, Stream refused by server; by default: received 2, OK" ]]
