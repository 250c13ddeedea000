#!/usr/bin/env bash
# NestJS 11: with `gracefulShutdown`, the NATS transport sleeps for the whole `gracePeriod`, even if it is idle.
#
# Package:   @nestjs/core and @nestjs/common 11.2.14, @nestjs/microservices 11.2.12 and nats 2.29.3 (npm), nats-server 2.9.10
#            (Debian 12), Node 20.20.2
# Behaviour: `close()` of a microservice that never got a message takes as long as its `gracePeriod`, here 3 s.
# Expected:  `gracePeriod` is an upper limit, so an idle microservice closes at once.
# Seen:      close() took at least the grace period: true
# Remedy:    do not derive `gracePeriod` from the time limit of the whole shutdown, or leave `gracefulShutdown` off.
#
# Ends with status 0 while this is so, with 1 once NestJS does something else.
set -euo pipefail
work=$(mktemp -d)
trap 'kill "${server:-}" 2>/dev/null || true; rm -rf "$work"' EXIT
cd "$work"
apt-get download -qq 'nats-server=2.9.10-*' 2>/dev/null
dpkg-deb --extract nats-server_*.deb nats
npm install --silent --no-audit --no-fund --prefix . @nestjs/core@11.2.14 @nestjs/common@11.2.14 @nestjs/microservices@11.2.12 \
  nats@2.29.3 reflect-metadata@0.2.2 rxjs@7.8.2
nats/usr/sbin/nats-server --addr 127.0.0.1 --port -1 --log server.log &
server=$!
timeout 30 bash -c 'until grep -qs "Server is ready" server.log; do sleep 0.1; done'
cat >main.mjs <<'JS'
import "reflect-metadata";
import { Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { Transport } from "@nestjs/microservices";

class Root {}
Module({})(Root);
const options = { servers: [process.argv[2]], gracefulShutdown: true, gracePeriod: 3000 };
const app = await NestFactory.createMicroservice(Root, { transport: Transport.NATS, options, logger: false });
await app.listen();
const startMs = performance.now();
await app.close();
const hasSlept = performance.now() - startMs > options.gracePeriod - 10;
console.log(`close() took at least the grace period: ${hasSlept}`);
process.exit(hasSlept ? 0 : 1);
JS
node main.mjs "$(grep -oE '127\.0\.0\.1:[0-9]+' server.log | head -1)"
