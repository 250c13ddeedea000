#!/usr/bin/env bash
# nginx: a gRPC client receives bytes for each message of a stream, although the upstream server has sent nothing.
#
# Package:   nginx 1.31.1 (conda-forge)
# Behaviour: the upstream server accepts connections and does not respond. A client sends ten empty messages on one stream,
#            one after another. nginx sends a WINDOW_UPDATE frame of 13 bytes for each of them.
# Expected:  the connection is silent, because five bytes hardly change a flow control window.
# Seen:      0 responses, 13 bytes for each message
# Remedy:    take only response headers and data as evidence that the upstream server is alive.
#
# Exits with status 0 if the behaviour reproduces, and 1 otherwise.
set -euo pipefail
directory=$(mktemp -d)
pids=()
trap '((${#pids[@]} == 0)) || kill "${pids[@]}"; wait; rm -rf "$directory"' EXIT
cd "$directory"

micromamba create --quiet --yes --prefix "$directory/env" --override-channels --channel conda-forge nginx=1.31.1 >log
cat >nginx.conf <<CONFIG
daemon off;
user $(id -un) $(id -gn);
master_process off;
pid $directory/nginx.pid;
events {}
http {
  access_log off;
  server {
    listen 127.0.0.1:23871;
    http2 on;
    location / { grpc_pass grpc://127.0.0.1:23872; }
  }
}
CONFIG
env/bin/nginx -e stderr -c "$directory/nginx.conf" 2>nginx.log &
pids+=($!)
until (: </dev/tcp/127.0.0.1/23871) 2>log; do
  kill -0 "${pids[0]}"
  sleep 0.1
done

cat >client.mjs <<'PROGRAM'
import { once } from "node:events";
import http2 from "node:http2";
import net from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

await once(net.createServer().listen(23872, "127.0.0.1"), "listening");
const socket = net.connect(23871, "127.0.0.1");
const session = http2.connect("http://127.0.0.1:23871", { createConnection: () => socket });
await once(session, "localSettings");
await sleep(500);
const before = socket.bytesRead;
const messages = 10;
let responses = 0;
const headers = { ":method": "POST", ":path": "/etcdserverpb.Watch/Watch", "content-type": "application/grpc" };
const stream = session.request(headers).on("response", () => responses++);
for (let count = 0; count < messages; count++) {
  stream.write(Buffer.alloc(5));
  await sleep(200);
}
console.log(`${responses} responses, ${(socket.bytesRead - before) / messages} bytes for each message`);
process.exit(0);
PROGRAM
seen=$(node client.mjs)
echo "$seen"
[[ $seen == "0 responses, 13 bytes for each message" ]]
