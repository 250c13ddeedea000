#!/usr/bin/env bash
# Node.js: dns.resolve does not ask its second server after a SERVFAIL from the first.
#
# Package:   npm node 20.20.2 (c-ares), with dns-packet 5.6.1 for the two servers
# Expected:  the address from the second server, so that a discovery server can hand its clients over by failing.
# Seen:      ESERVFAIL. The resolver moves on if the response is also truncated and the first server then closes the TCP connection.
#            It asks the second server over TCP too.
# Remedy:    set the TC flag on the SERVFAIL, and close the TCP connection after its query.
#
# Needs npm. Fails if the output changes.
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"
npm install --silent --no-audit --no-fund node@20.20.2 dns-packet@5.6.1 >&2

cat >main.mjs <<'END'
import { createSocket } from "node:dgram";
import { Resolver } from "node:dns/promises";
import { once } from "node:events";
import { createServer } from "node:net";
import packet from "dns-packet";

async function serve(response) {
  const socket = createSocket("udp4").unref();
  socket.on("message", (bytes, { address, port }) => {
    const { id, questions } = packet.decode(bytes);
    socket.send(packet.encode({ type: "response", id, questions, ...response }), port, address);
  });
  await once(socket.bind(0, "127.0.0.1"), "listening");
  const tcp = createServer((connection) =>
    connection.unref().once("data", (bytes) => {
      if (response.answers === undefined) return connection.destroy();
      const { id, questions } = packet.streamDecode(bytes);
      connection.write(packet.streamEncode({ type: "response", id, questions, ...response }));
    }),
  );
  await once(tcp.unref().listen(socket.address().port, "127.0.0.1"), "listening");
  return `127.0.0.1:${socket.address().port}`;
}

const servfail = 2;
const current = await serve({ answers: [{ type: "A", name: "shop.example", data: "192.0.2.7" }] });
for (const [name, flags] of [["plain", servfail], ["truncated", servfail | packet.TRUNCATED_RESPONSE]]) {
  const resolver = new Resolver();
  resolver.setServers([await serve({ flags }), current]);
  console.log(`${name}: ${await resolver.resolve4("shop.example").catch(({ code }) => code)}`);
}
END
output=$(node_modules/.bin/node main.mjs)
echo "$output"
[[ $output == $'plain: ESERVFAIL\ntruncated: 192.0.2.7' ]]
