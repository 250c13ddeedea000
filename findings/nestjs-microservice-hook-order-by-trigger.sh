#!/usr/bin/env bash
# NestJS: a microservice with `gracefulShutdown` runs `onModuleDestroy` beside its handlers on a signal, but after them on `close()`.
#
# Package:   @nestjs/core 12.7.0, @nestjs/common 12.7.2 and @nestjs/microservices 12.6.3 (npm), Node 20.20.2
# Behaviour: `close()` of a microservice first closes its transport, which waits for the running handlers, and then runs the hooks.
#            The listener of `enableShutdownHooks()` runs `onModuleDestroy` first, so a pool that it closes is gone under a handler.
# Expected:  the same order for both.
# Seen:      close: handler finished, onModuleDestroy
#            signal: onModuleDestroy, handler finished
# Remedy:    wait for the transport in the first hook, or close resources in `onApplicationShutdown`.
#
# Ends with status 0 while this is so, with 1 once NestJS does something else.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
npm install --silent --no-audit --no-fund --prefix . @nestjs/core@12.7.0 @nestjs/common@12.7.2 @nestjs/microservices@12.6.3 \
  reflect-metadata@0.2.2 rxjs@7.8.2
cat >main.mjs <<'JS'
import "reflect-metadata";
import { writeSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { Controller, Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { ClientTCP, MessagePattern, Transport } from "@nestjs/microservices";

const trigger = process.argv[2];
const events = [];
class Handlers {
  async slow() {
    if (trigger === "signal") process.kill(process.pid, "SIGTERM");
    else void app.close();
    await setTimeout(1000);
    events.push("handler finished");
    return "done";
  }
  onModuleDestroy() {
    events.push("onModuleDestroy");
  }
  onApplicationShutdown() {
    writeSync(1, `${trigger}: ${events.join(", ")}\n`);
    process.exit(0);
  }
}
MessagePattern("slow")(Handlers.prototype, "slow", Object.getOwnPropertyDescriptor(Handlers.prototype, "slow"));
Controller()(Handlers);
class Root {}
Module({ controllers: [Handlers] })(Root);

const options = { host: "127.0.0.1", port: 0, gracefulShutdown: true };
const app = await NestFactory.createMicroservice(Root, { transport: Transport.TCP, options, logger: false });
app.enableShutdownHooks();
await app.listen();
new ClientTCP({ host: "127.0.0.1", port: app.unwrap().address().port }).send("slow", {}).subscribe();
JS
seen=$(timeout 60 node main.mjs close && timeout 60 node main.mjs signal)
echo "$seen"
[[ $seen == $'close: handler finished, onModuleDestroy\nsignal: onModuleDestroy, handler finished' ]]
