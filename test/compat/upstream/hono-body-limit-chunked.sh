#!/usr/bin/env bash
# hono: bodyLimit fails a chunked request that is within the limit if the Node adapter leaves the global Request alone.
#
# Package:   this project's hono and @hono/node-server
# Behaviour: with `overrideGlobalObjects: false`, a 2-byte POST without Content-Length to a route behind `bodyLimit` gets status 500.
#            The middleware calls `new Request(c.req.raw, ...)`, and the native constructor rejects the adapter's request object.
# Expected:  status 200, as with Content-Length.
# Seen:      with Content-Length: 200
#            chunked: 500
# Remedy:    replace `c.req.raw` with a native Request before the middleware runs.
#
# Ends with status 0 while this is so, with 1 once hono does something else.
set -euo pipefail
modules=$(cd "$(dirname "$0")/../../.." && pwd)/node_modules
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
ln -s "$modules" node_modules
cat >main.mjs <<'JS'
import { once } from "node:events";
import { serve } from "@hono/node-server";
import { Hono } from "hono";
import { bodyLimit } from "hono/body-limit";

const app = new Hono().post("/", bodyLimit({ maxSize: 100 }), async (c) => c.text(await c.req.text()));
app.onError((error, c) => c.text(error.message, 500));
const server = serve({ fetch: app.fetch, hostname: "127.0.0.1", port: 0, overrideGlobalObjects: false });
await once(server, "listening");
const post = async (body) =>
  (await fetch(`http://127.0.0.1:${server.address().port}/`, { method: "POST", body, duplex: "half" })).status;
const [sized, chunked] = [await post("hi"), await post(new Blob(["hi"]).stream())];
console.log(`with Content-Length: ${sized}\nchunked: ${chunked}`);
process.exit(sized === 200 && chunked === 500 ? 0 : 1);
JS
node main.mjs
