#!/usr/bin/env bash
# grpc-js: on Node.js 26, a channel with TLS cannot connect to an IP address.
#
# Package:   @grpc/grpc-js 1.14.7, with node 24.0.0 and 26.15.1 (npm)
# Behaviour: a client calls a server at 127.0.0.1, whose certificate has that address and the name localhost. grpc-js
#            passes the address to Node.js as the TLS server name, which Node.js 26 rejects.
# Expected:  the call succeeds without SNI, which RFC 6066 does not permit for an address.
# Seen:      24.0.0: address ok, name ok; 26.15.1: address ERR_INVALID_ARG_VALUE, name ok
# Remedy:    set grpc.ssl_target_name_override to a name in the certificate.
#
# Exits with status 0 if the behaviour reproduces, and 1 otherwise.
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"
npm install --silent --prefix . @grpc/grpc-js@1.14.7
openssl req -x509 -newkey rsa:2048 -nodes -days 1 -subj /CN=member -keyout key.pem -out cert.pem \
  -addext subjectAltName=IP:127.0.0.1,DNS:localhost 2>log

cat >main.cjs <<'JS'
const { readFileSync } = require("node:fs");
const grpc = require("@grpc/grpc-js");
const [cert, key] = ["cert.pem", "key.pem"].map((file) => readFileSync(file));
const same = (bytes) => bytes;
const server = new grpc.Server();
server.register("/s/m", (call, respond) => respond(null, call.request), same, same, "unary");
const credentials = grpc.ServerCredentials.createSsl(null, [{ cert_chain: cert, private_key: key }]);
server.bindAsync("127.0.0.1:0", credentials, async (error, port) => {
  if (error) throw error;
  const call = (options) =>
    new Promise((resolve) => {
      const client = new grpc.Client(`127.0.0.1:${port}`, grpc.credentials.createSsl(cert), options);
      client.makeUnaryRequest("/s/m", same, same, Buffer.from("a"), (failure) =>
        resolve(failure ? (/ERR_\w+/.exec(failure.message)?.[0] ?? failure.message) : "ok"),
      );
    });
  const [address, name] = [await call({}), await call({ "grpc.ssl_target_name_override": "localhost" })];
  console.log(`${process.versions.node}: address ${address}, name ${name}`);
  process.exit();
});
JS
run() { npm exec --yes --silent --package="node@$1" -- node --no-deprecation main.cjs; }
seen="$(run 24.0.0); $(run 26.15.1)"
echo "$seen"
[[ $seen == "24.0.0: address ok, name ok; 26.15.1: address ERR_INVALID_ARG_VALUE, name ok" ]]
