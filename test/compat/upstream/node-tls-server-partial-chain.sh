#!/usr/bin/env bash
# A TLS client and server both trust only an intermediate CA, and both set allowPartialTrustChain.
#
# Guess: both accept the other's certificate: tls.createServer() takes "any tls.createSecureContext() option".
# Seen:  the server ignores the option, because Server.setSecureContext() copies a fixed list of options.
#
#   26.15.1: client=true server=UNABLE_TO_GET_ISSUER_CERT
#
# Needs openssl 3. Fails if the output changes.
set -euo pipefail
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"

issue() {
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$1" -keyout "$1.key" -out "$1.pem" \
    "${@:2}" 2>/dev/null
}
issue root
issue intermediate -CA root.pem -CAkey root.key
issue leaf -CA intermediate.pem -CAkey intermediate.key -addext subjectAltName=IP:127.0.0.1

seen=$(node --input-type=module <<'JS'
import { once } from "node:events";
import { readFileSync as read } from "node:fs";
import { connect, createServer } from "node:tls";
const files = { cert: read("leaf.pem"), key: read("leaf.key"), ca: read("intermediate.pem") };
const options = { ...files, allowPartialTrustChain: true, rejectUnauthorized: false };
const server = createServer({ ...options, requestCert: true }).listen(0, "127.0.0.1");
await once(server, "listening");
const client = connect({ ...options, host: "127.0.0.1", port: server.address().port });
const [[accepted]] = await Promise.all([once(server, "secureConnection"), once(client, "secureConnect")]);
console.log(`client=${client.authorized} server=${accepted.authorizationError ?? accepted.authorized}`);
process.exit();
JS
)
echo "$seen"
[[ $seen == "client=true server=UNABLE_TO_GET_ISSUER_CERT" ]]
