#!/usr/bin/env bash
# undici: after a 307, fetch resends a form under the wrong boundary, and cannot resend a typed array.
#
# Package:   undici 6.29.2 (npm). Node.js 22 has this major version.
# Behaviour: the form is encoded again with a new boundary, but Content-Type keeps the old one, so the server cannot parse it.
#            With a Uint8Array, fetch rejects.
# Expected:  the second request has the same content as the first, as with a Blob.
# Seen:      Blob: ok, FormData: wrong boundary, Uint8Array: fetch failed
# Remedy:    send `await new Response(body).blob()`.
#
# Ends with status 0 while this is so, with 1 once undici does something else.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
npm install --silent --no-audit --no-fund --prefix . undici@6.29.2
cat >main.mjs <<'JS'
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { fetch, FormData } from "undici";

const server = createServer(async (request, response) => {
  const body = await text(request);
  const boundary = request.headers["content-type"]?.split("boundary=")[1] ?? "";
  if (request.url === "/") response.writeHead(307, { location: "/next" }).end();
  else response.end(body.includes(boundary) ? "ok" : "wrong boundary");
});
await once(server.listen(0, "127.0.0.1"), "listening");
const post = (body) =>
  fetch(`http://127.0.0.1:${server.address().port}/`, { method: "POST", body }).then((r) => r.text(), (e) => e.message);
const form = new FormData();
form.append("a", "b");
const seen = `Blob: ${await post(new Blob(["a"]))}, FormData: ${await post(form)}, Uint8Array: ${await post(new Uint8Array(1))}`;
console.log(seen);
process.exit(seen === "Blob: ok, FormData: wrong boundary, Uint8Array: fetch failed" ? 0 : 1);
JS
node main.mjs
