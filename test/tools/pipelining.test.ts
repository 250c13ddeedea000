// The console and the registry server use node:http directly. Pipelined requests must not stall them or fill their memory.
import assert from "node:assert/strict";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import type { ServerResponse } from "node:http";
import { connect as connectSocket, type Socket } from "node:net";
import { type TestContext, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { connect } from "../../sdk/index.ts";
import { startTestServer } from "../../server/testing/index.ts";
import { testCertificate, testKey } from "../sdk/connection/tls-fixture.ts";
import { mustRun } from "../support/process.ts";
import { waitFor } from "../support/wait.ts";
import { startConsole } from "./console/console.ts";
import { startDiscovery } from "./discovery/http-support.ts";

function send(t: TestContext, url: string, text: string): Socket {
  const socket = connectSocket(Number(new URL(url).port), "127.0.0.1").on("error", () => undefined);
  t.after(() => socket.destroy());
  socket.resume().write(text);
  return socket;
}

for (const name of ["console", "registry server"]) {
  test(`a flood of pipelined requests closes its connection to the ${name}, and most are never parsed`, async (t) => {
    await using member = await startTestServer();
    await using client = await connect(member.endpoint);
    await using server = await (name === "console"
      ? startConsole({ endpoints: member.endpoint })
      : startDiscovery(client));
    let parsed = 0;
    const count = (): void => void parsed++;
    subscribe("http.server.request.start", count);
    t.after(() => unsubscribe("http.server.request.start", count));
    const socket = send(t, server.url, "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n".repeat(1000));
    await waitFor("the connection is closed, or all are parsed", () => socket.destroyed || parsed === 1000);
    assert(parsed > 0 && parsed < 100, `${parsed} requests were parsed`);
    assert.equal((await fetch(server.url)).status, 200);
  });
}

test("pipelined streams of the console leave no watcher behind", async (t) => {
  await using member = await startTestServer();
  await using server = await startConsole({ endpoints: member.endpoint });
  const hasWatchers = async (count: number): Promise<boolean> =>
    (await (await fetch(`${member.endpoint}/metrics`)).text()).includes(
      `\netcd_debugging_mvcc_watcher_total ${count}\n`,
    );
  const request = "GET /ui/api/keys/changes HTTP/1.1\r\nHost: localhost\r\nquorate-console: page\r\n\r\n";
  const socket = send(t, server.url, request.repeat(10));
  await waitFor("the first stream is watching", async () => socket.bytesRead > 0 && !(await hasWatchers(0)));
  socket.destroy();
  await waitFor("no watcher is left", () => hasWatchers(0));
});

test("a stream of the console starts after the previous response of its connection, however long that takes", async (t) => {
  await using member = await startTestServer();
  await using server = await startConsole({ endpoints: member.endpoint });
  const request = (path: string): string =>
    `GET /ui/api/${path} HTTP/1.1\r\nHost: localhost\r\nquorate-console: page\r\n\r\n`;
  const delayResponse = (message: unknown): void => {
    const { response } = message as { response: ServerResponse };
    const end = response.end.bind(response);
    t.mock.method(response, "end", async (...args: Parameters<typeof end>) => {
      for (let turn = 0; turn < 1000; turn++) await setImmediate();
      end(...args);
    });
  };
  subscribe("http.server.request.start", delayResponse);
  t.after(() => unsubscribe("http.server.request.start", delayResponse));
  let received = "";
  send(t, server.url, request("session") + request("keys/changes")).on("data", (chunk) => {
    received += chunk;
  });
  const statuses = () => received.match(/HTTP\/1.1 \d+/g) ?? [];
  await waitFor("both responses have started", () => statuses().length === 2);
  assert.deepEqual(statuses(), ["HTTP/1.1 200", "HTTP/1.1 200"]);
});

test("a busy console does not take a stream on a reused HTTPS connection for a pipelined one", async (t) => {
  await using member = await startTestServer();
  const keyPair = { cert: testCertificate, key: testKey };
  await using server = await startConsole({ endpoints: member.endpoint, keyPair });
  // Ends each response from a timer and then blocks, so that the next request is read before Node.js has detached that response.
  const blockAfterResponse = (message: unknown): void => {
    const { response } = message as { response: ServerResponse };
    const end = response.end.bind(response);
    t.mock.method(response, "end", (...args: Parameters<typeof end>) =>
      setTimeout(() => {
        end(...args);
        process.nextTick(Atomics.wait, new Int32Array(new SharedArrayBuffer(4)), 0, 0, 30);
      }),
    );
  };
  subscribe("http.server.request.start", blockAfterResponse);
  t.after(() => unsubscribe("http.server.request.start", blockAfterResponse));
  const client = `
    import { Agent, get } from "node:https";
    const agent = new Agent({ keepAlive: true, maxSockets: 1, ca: ${JSON.stringify(testCertificate)} });
    const options = { agent, headers: { "quorate-console": "page" } };
    const request = (path) => new Promise((resolve) => get("${server.url}api/" + path, options, resolve));
    for (let i = 0; i < 30; i++) {
      await (await request("keys")).toArray();
      const stream = await request("keys/changes");
      console.log(stream.statusCode);
      stream.destroy();
    }`;
  const { stdout } = await mustRun(process.execPath, ["--input-type=module", "--eval", client]);
  assert.equal(stdout, "200\n".repeat(30));
});
