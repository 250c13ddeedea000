#!/usr/bin/env bash
# grpc-js-xds: a bootstrap file without node.locality, or with "tls" credentials, fails every call, and the error names neither.
#
# Package:   @grpc/grpc-js-xds 1.14.1 and @grpc/grpc-js 1.14.7 (npm), Node 20.20.2
# Behaviour: the node's locality is optional in xDS, and gRFC A65 defines the credential type "tls". grpc-go 1.85.0, grpcio 1.86.1
#            and grpc-java 1.85.1 accept both files. grpc-js-xds rejects them, continues without a configuration, and reports the
#            TypeError that follows from that. No server is needed to see this.
# Expected:  the client connects to the xDS server, or the error says what is wrong with the file.
# Seen:      empty locality: connects to the xDS server
#            no locality: ... Cannot read properties of null (reading 'clientDefaultListenerResourceNameTemplate')
#            tls: ... Cannot read properties of null (reading 'clientDefaultListenerResourceNameTemplate')
# Remedy:    always write "locality": {}, and give Node.js clients a plaintext xDS server.
#
# Ends with status 0 while this is so, with 1 once grpc-js-xds does something else.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
npm install --silent --no-audit --no-fund --prefix . @grpc/grpc-js@1.14.7 @grpc/grpc-js-xds@1.14.1
cat >main.mjs <<'JS'
import { once } from "node:events";
import { createServer } from "node:net";
import grpc from "@grpc/grpc-js";
import xds from "@grpc/grpc-js-xds";

const [title, type, node] = process.argv.slice(2);
const end = (result) => {
  console.log(`${title}: ${result}`);
  process.exit();
};
const server = createServer(() => end("connects to the xDS server")).listen(0, "127.0.0.1");
await once(server, "listening");
process.env.GRPC_XDS_BOOTSTRAP_CONFIG = JSON.stringify({
  xds_servers: [{ server_uri: `127.0.0.1:${server.address().port}`, channel_creds: [{ type }], server_features: ["xds_v3"] }],
  node: JSON.parse(node),
});
xds.register();
const raw = (bytes) => bytes;
const client = new grpc.Client("xds:///demo", grpc.credentials.createInsecure());
client.makeUnaryRequest("/demo.Demo/Get", raw, raw, Buffer.alloc(0), { deadline: Date.now() + 20_000 }, (error) => end(error.details));
JS
{
  node main.mjs "empty locality" insecure '{"id": "demo", "locality": {}}'
  node main.mjs "no locality" insecure '{"id": "demo"}'
  node main.mjs tls tls '{"id": "demo", "locality": {}}'
} | tee output
grep -q '^empty locality: connects' output
grep -q '^no locality: .*Cannot read properties of null' output
grep -q '^tls: .*Cannot read properties of null' output
