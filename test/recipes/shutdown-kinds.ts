// A process with one server of each supported kind and a queue consumer. Each holds its work until the parent sends a
// message. The parent receives the ports, and then the name of each kind whose work has started.

import { once } from "node:events";
import { createServer as createHttp2Server } from "node:http2";
import type { AddressInfo } from "node:net";
import { promisify } from "node:util";
import * as grpc from "@grpc/grpc-js";
import { Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { fastify } from "fastify";
import { createServer as createNiceServer } from "nice-grpc";
import { connectService, Queue, type Stoppable } from "../../recipes/index.ts";
import { call } from "./bytes-method.ts";

const [endpoint, queue] = process.argv.slice(2);
const quorate = await connectService({ connection: { endpoints: endpoint!, connectTimeout: "20s" } });
const { client } = quorate;
const released = once(process, "message");
async function work(kind: string): Promise<string> {
  process.send?.(kind);
  await released;
  return kind;
}

class AppModule {}
Module({})(AppModule);
const nest = await NestFactory.create(AppModule, { logger: false });
nest.use(async (_: unknown, response: { end(body: string): void }) => response.end(await work("nest")));
await nest.listen(0, "127.0.0.1");

const app = fastify().get("/", () => work("fastify"));
await app.listen({ port: 0, host: "127.0.0.1" });

const http2 = createHttp2Server(async (_, response) => response.end(await work("http2"))).listen(0, "127.0.0.1");
await once(http2, "listening");

const plain = new grpc.Server();
const handler: grpc.handleUnaryCall<Buffer, Buffer> = async (_, callback) =>
  callback(null, Buffer.from(await work("grpc")));
plain.addService({ call }, { call: handler });
const grpcPort = await promisify(plain.bindAsync.bind(plain))("127.0.0.1:0", grpc.ServerCredentials.createInsecure());

const nice = createNiceServer();
nice.add({ call }, { call: async () => Buffer.from(await work("nice")) });
const nicePort = await nice.listen("127.0.0.1:0");

new Queue(client, queue!).consume(() => work("consumer"));
const closed = (kind: string): void => console.log("closed", kind);
for (const server of [nest, app, http2, plain, nice]) quorate.addWorker(server);
const resources: Stoppable[] = [
  () => closed(`function while the client is ${client.state}`),
  (done) => setImmediate(() => done(closed("callback function"))),
  { close: (done: (error?: unknown) => void) => setImmediate(() => done(closed("callback method"))) },
  { close: (force?: unknown) => Promise.resolve(force).then(() => closed("promise method")) },
  { [Symbol.dispose]: () => closed("disposable") },
];
for (const resource of resources.reverse()) quorate.addResource(resource);
const portOf = (server: { address(): unknown }): number => (server.address() as AddressInfo).port;
process.send?.({
  nest: portOf(nest.getHttpServer()),
  fastify: portOf(app.server),
  http2: portOf(http2),
  grpc: grpcPort,
  nice: nicePort,
});
