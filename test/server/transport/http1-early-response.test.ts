// HTTP/1.1 responses that precede the end of the request body.
import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { type TestContext, test } from "node:test";
import { readBody } from "../../../server/transport/http/http-handler.ts";
import { Http1Adapter } from "../../../server/transport/http/http1-adapter.ts";
import { defaultLimits } from "../../../server/transport/limits.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";
import { waitFor } from "../../support/wait.ts";
import { BareSocket } from "./support/clients.ts";

/** Sends the headers of a request whose body has 8 bytes. The handler accepts 2. */
async function startUpload(t: TestContext) {
  const clock = new VirtualClock();
  const targets: string[] = [];
  const adapter = new Http1Adapter({
    handler: async (request) => {
      targets.push(request.target);
      return { status: 200, body: await readBody(request, 2) };
    },
    limits: defaultLimits,
    isCongested: () => false,
    clock,
    onError: (error) => assert.fail(error as Error),
  });
  let socket!: Socket;
  const server = createServer((accepted) => {
    socket = accepted;
    adapter.accept(socket, { peer: "test", isTls: false, clientCertificate: undefined });
  }).listen(0, "127.0.0.1");
  t.after(() => {
    adapter.close();
    server.close();
  });
  await once(server, "listening");
  const client = await BareSocket.connect((server.address() as AddressInfo).port);
  t.after(() => client.destroy());
  client.write("POST /upload HTTP/1.1\r\nhost: x\r\ncontent-length: 8\r\n\r\n");
  await waitFor("the handler runs", () => targets.length > 0);
  const exceedLimit = async (): Promise<void> => {
    client.write("half");
    await waitFor("the body is rejected", async () => {
      await clock.settle();
      return client.received.includes("larger than 2 bytes");
    });
  };
  return { adapter, client, clock, socket, targets, exceedLimit };
}

test("the connection lingers after an early response, and serves no further request", async (t) => {
  const { client, clock, socket, targets, exceedLimit } = await startUpload(t);
  await exceedLimit();
  assert.equal(socket.writableEnded, false);
  client.write("restGET /next HTTP/1.1\r\nhost: x\r\n\r\n");
  await waitFor("the server has read everything", () => socket.bytesRead === client.socket.bytesWritten);
  await clock.advance(1000);
  await client.closed();
  assert.deepEqual(targets, ["/upload"]);
});

test("an oversized body is rejected during a graceful shutdown", async (t) => {
  const { adapter, client, clock, exceedLimit } = await startUpload(t);
  adapter.drain();
  await exceedLimit();
  await clock.advance(1000);
  await client.closed();
  assert.match(client.received.toString(), /^HTTP\/1.1 413 /);
});
