// Clients such as etcd3gw parse each HTTP chunk of a stream as one JSON message. These tests read the chunks from a socket.
import assert from "node:assert/strict";
import { connect as connectHttp2 } from "node:http2";
import { connect, Socket } from "node:net";
import { createInterface } from "node:readline";
import type { Readable } from "node:stream";
import { test } from "node:test";
import { connect as connectTls } from "node:tls";
import { fc } from "../../../support/fast-check.ts";
import { waitFor } from "../../../support/wait.ts";
import { TestPki } from "../../transport/support/certificates.ts";
import { http1 } from "../../transport/support/clients.ts";
import { startMember } from "../../transport/support/member.ts";

const base64 = (text: string): string => Buffer.from(text).toString("base64");

/** Yields the body of each chunk of a response. The socket is read only on demand, which gives backpressure. */
async function* chunksOf(socket: Socket): AsyncGenerator<string, undefined> {
  using _ = { [Symbol.dispose]: () => void socket.destroy() };
  const input = socket[Symbol.asyncIterator]();
  let text = "";
  const readMore = async (): Promise<void> => {
    const { done, value } = await input.next();
    assert.ok(!done, "the connection closed before the last chunk");
    text += (value as Buffer).toString("latin1");
  };
  const readLine = async (): Promise<string> => {
    while (!text.includes("\r\n")) await readMore();
    const line = text.slice(0, text.indexOf("\r\n"));
    text = text.slice(line.length + 2);
    return line;
  };
  assert.equal(await readLine(), "HTTP/1.1 200 OK");
  while ((await readLine()) !== "");
  for (;;) {
    const sizeLine = await readLine();
    assert.match(sizeLine, /^[0-9a-f]+$/);
    const size = Number.parseInt(sizeLine, 16);
    while (text.length < size) await readMore();
    const chunk = text.slice(0, size);
    text = text.slice(size);
    assert.equal(await readLine(), "");
    if (size === 0) return;
    yield chunk;
  }
}

/** Yields the lines of a response, without its head. */
async function* linesOf(input: Readable): AsyncGenerator<string, undefined> {
  let isBody = !(input instanceof Socket);
  try {
    for await (const line of createInterface({ input })) {
      if (isBody) yield `${line}\n`;
      isBody ||= line === "";
    }
  } finally {
    input.destroy();
  }
}

function messageOf(chunk: string | undefined) {
  assert.match(`${chunk?.slice(0, 10)}…${chunk?.slice(-2)}`, /^\{"result":…\}\n$/, "a chunk is one whole line");
  return JSON.parse(chunk!).result;
}

/** The lengths of values. Their JSON is small, near the encoder's step of 64 KiB, or many steps long. */
const sizes = await fc.sample(
  fc.oneof(fc.nat(3_000), fc.integer({ min: 48_900, max: 49_200 }), fc.integer({ min: 50_000, max: 700_000 })),
  { numRuns: 24 },
);

for (const clientScheme of ["http", "https"] as const) {
  test(`each message of a gateway stream is one HTTP chunk, over ${clientScheme}`, async (t) => {
    using pki = new TestPki();
    const authority = pki.authority("authority");
    const ca = authority.certPem;
    const { certFile, keyFile } = authority.issue({ commonName: "member", hosts: ["127.0.0.1"] });
    const args = clientScheme === "https" ? ["--cert-file", certFile, "--key-file", keyFile] : [];
    await using member = await startMember({ clientScheme, args });
    const post = async (path: string, body: object) => {
      const options = { method: "POST", body: JSON.stringify(body) };
      const response = await http1(`${member.endpoint}/v3/${path}`, options, { ca });
      assert.equal(response.status, 200, response.body);
      return JSON.parse(response.body);
    };
    const send = (path: string, body: object, version = "1.1"): Socket => {
      const address = { host: "127.0.0.1", port: Number(new URL(member.endpoint).port) };
      const socket = clientScheme === "https" ? connectTls({ ...address, ca }) : connect(address);
      // Stopping the member resets the connections that are still open.
      socket.on("error", () => undefined);
      const json = JSON.stringify(body);
      socket.write(`POST /v3/${path} HTTP/${version}\r\nHost: a\r\nContent-Length: ${json.length}\r\n\r\n${json}`);
      return socket;
    };
    const range = { key: base64("k/"), range_end: base64("k0") };
    const history = { create_request: { ...range, start_revision: 1 } };
    const values = [...sizes, ...Array<number>(8).fill(1_200_000)].map((size) => base64("v".repeat(size + 1)));
    const expectValues = async (chunks: AsyncGenerator<string, undefined>): Promise<void> => {
      const seen: string[] = [];
      while (seen.length < values.length) {
        for (const { kv } of messageOf((await chunks.next()).value).events ?? []) seen.push(kv.value);
      }
      assert.ok(seen.every((value, index) => value === values[index]));
      await chunks.return(undefined);
    };

    const [reading, stalled] = [0, 1].map(() => chunksOf(send("watch", { create_request: range })));
    for (const chunks of [reading!, stalled!]) assert.equal(messageOf((await chunks.next()).value).created, true);
    const write = async (): Promise<void> => {
      for (const [index, value] of values.entries()) await post("kv/put", { key: base64(`k/${100 + index}`), value });
    };
    const written = write();
    await t.test("a watch that keeps up", () => expectValues(reading!));
    await written;
    await t.test("a watch that stops reading", () => expectValues(stalled!));
    await t.test("a watch of the history", () => expectValues(chunksOf(send("watch", history))));
    await t.test("a snapshot", async () => {
      let sizeBytes = 0;
      for await (const chunk of chunksOf(send("maintenance/snapshot", {}))) {
        sizeBytes += Buffer.byteLength(messageOf(chunk).blob, "base64");
      }
      assert.ok(sizeBytes > 8 * 1_200_000);
    });
    await t.test("an election with a large value", async () => {
      const [name, value] = [base64("election"), base64("v".repeat(200_000))];
      await post("election/campaign", { name, value, lease: (await post("lease/grant", { TTL: 600 })).ID });
      const chunks = chunksOf(send("election/observe", { name }));
      assert.ok(messageOf((await chunks.next()).value).kv.value === value);
      await chunks.return(undefined);
    });
    await t.test("HTTP/1.0 and HTTP/2, which have no chunks, get plain lines", async () => {
      await expectValues(linesOf(send("watch", history, "1.0")));
      const session = connectHttp2(member.endpoint, { ca });
      try {
        await expectValues(
          linesOf(session.request({ ":method": "POST", ":path": "/v3/watch" }).end(JSON.stringify(history))),
        );
      } finally {
        session.destroy();
      }
    });
    await t.test("a disconnect within a chunk releases the watch", async () => {
      const socket = send("watch", history);
      let receivedBytes = 0;
      for await (const bytes of socket) {
        receivedBytes += bytes.length;
        if (receivedBytes > 100_000) break;
      }
      await waitFor("no watcher is left", async () =>
        (await http1(`${member.endpoint}/metrics`, {}, { ca })).body.includes(
          "\netcd_debugging_mvcc_watcher_total 0\n",
        ),
      );
    });
  });
}
