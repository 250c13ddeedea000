#!/usr/bin/env bash
# Deno: the node:http client sends a POST twice if a reused keep-alive connection closes before the response.
#
# Package:   deno 2.9.6 (npm), compared with Node.js
# Behaviour: the server reads a whole POST on a reused connection and closes it. Deno sends the POST again on a new
#            connection and reports the second response, so the caller cannot tell that it ran twice.
# Expected:  ECONNRESET and one execution, as in Node.js (RFC 9110, section 9.2.2).
# Seen:      Node.js: ECONNRESET, executed 1x
#            Deno: 200, executed 2x
# Remedy:    use an agent without keep-alive.
#
# Ends with status 0 while this is so, with 1 once Deno does something else.
set -euo pipefail
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm init -y >/dev/null
npm install --silent --save-exact deno@2.9.6

cat >post.mjs <<'JS'
import { once } from "node:events";
import http from "node:http";

let executions = 0;
const server = http.createServer((request, response) => {
  request.resume().on("end", () => {
    if (request.method === "POST" && ++executions === 1) request.socket.destroy();
    else response.end();
  });
});
await once(server.listen(0, "127.0.0.1"), "listening");
const agent = new http.Agent({ keepAlive: process.argv[2] === "keep-alive" });
const send = (method, body) =>
  new Promise((resolve) => {
    const request = http.request({ host: "127.0.0.1", port: server.address().port, method, agent });
    request.on("response", (response) => response.resume().on("end", () => setImmediate(resolve, response.statusCode)));
    request.on("error", (error) => resolve(error.code)).end(body);
  });
await send("GET");
const result = await send("POST", "payment");
console.log(`${result}, executed ${executions}x`);
process.exit(0);
JS

expect() {
  local expected=$1 actual
  shift
  actual=$("$@")
  echo "$*: $actual"
  [[ $actual == "$expected" ]] || { echo "expected: $expected" >&2; exit 1; }
}
expect "ECONNRESET, executed 1x" node post.mjs keep-alive
expect "200, executed 2x" node_modules/.bin/deno run --allow-all post.mjs keep-alive
expect "ECONNRESET, executed 1x" node_modules/.bin/deno run --allow-all post.mjs close
