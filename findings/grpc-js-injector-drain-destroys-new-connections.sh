#!/usr/bin/env bash
# grpc-js: draining a connection injector also destroys the connections that are injected afterwards.
#
# Package:   @grpc/grpc-js 1.14.7 (npm), Node 20.20.2
# Behaviour: `Server.drain(port, graceTimeMs)` affects only the connections that exist when it is called. The `drain(graceTimeMs)`
#            of `createConnectionInjector` destroys all connections at the end of the grace period, including those of clients
#            that have obeyed its GOAWAY and reconnected.
# Expected:  a connection that is opened after either call stays open.
# Seen:      Server.drain: the later connection is open
#            ConnectionInjector.drain: the later connection is closed
# Remedy:    call `destroy()`, which sends GOAWAY, and create another injector for new connections.
#
# Ends with status 0 while this is so, with 1 once grpc-js does something else.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
npm install --silent --no-audit --no-fund --prefix . @grpc/grpc-js@1.14.7
cat >main.mjs <<'JS'
import { once } from "node:events";
import { connect } from "node:http2";
import { createServer } from "node:net";
import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";
import grpc from "@grpc/grpc-js";

const graceMs = 2000;
async function survives(name, port, drain) {
  drain();
  const session = connect(`http://127.0.0.1:${port}`).on("error", () => undefined);
  await once(session, "remoteSettings");
  await setTimeout(graceMs + 1000);
  const isOpen = !session.closed && !session.destroyed;
  console.log(`${name}: the later connection is ${isOpen ? "open" : "closed"}`);
  return isOpen;
}

const credentials = grpc.ServerCredentials.createInsecure();
const server = new grpc.Server();
const port = await promisify(server.bindAsync.bind(server))("127.0.0.1:0", credentials);
const injector = server.createConnectionInjector(credentials);
const listener = createServer((socket) => injector.injectConnection(socket));
await once(listener.listen(0, "127.0.0.1"), "listening");
const bound = await survives("Server.drain", port, () => server.drain(`127.0.0.1:${port}`, graceMs));
const injected = await survives("ConnectionInjector.drain", listener.address().port, () => injector.drain(graceMs));
process.exit(bound && !injected ? 0 : 1);
JS
node main.mjs
