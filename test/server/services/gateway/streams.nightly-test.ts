// Tests gateway streams: many watchers, disconnects, large responses and shutdown.
import assert from "node:assert/strict";
import { connect, type Socket } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { startLocalMember } from "../../../support/local-member.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { waitFor } from "../../../support/wait.ts";

const base64 = (text: string): string => Buffer.from(text).toString("base64");

interface Stream {
  readonly socket: Socket;
  /** Resolves when the response contains `text`. */
  has(text: string): Promise<void>;
  readonly ended: Promise<void>;
}

/** Sends a raw HTTP/1.1 request and exposes the response as it streams. */
function open(url: string, path: string, body: string | undefined, fields = ""): Stream {
  const { hostname, port } = new URL(url);
  const socket = connect(Number(port), hostname);
  let text = "";
  let onText: () => void = () => undefined;
  socket.on("data", (bytes) => {
    text += bytes.toString();
    onText();
  });
  const ended = new Promise<void>((resolve) => socket.on("close", () => resolve()));
  socket.on("error", () => undefined);
  const method = body === undefined ? "GET" : "POST";
  const length = body === undefined ? "" : `Content-Length: ${Buffer.byteLength(body)}\r\n`;
  socket.write(`${method} ${path} HTTP/1.1\r\nHost: a\r\n${fields}${length}\r\n${body ?? ""}`);
  const has = (wanted: string): Promise<void> =>
    new Promise((resolve) => {
      onText = () => {
        if (!text.includes(wanted)) return;
        onText = () => undefined;
        resolve();
      };
      onText();
    });
  return { socket, has, ended };
}

test("gateway streams", async (t) => {
  const member = await startLocalMember(join(tempDir(t), "a"));
  const url = member.clientUrls[0]!;
  const ask = async (
    path: string,
    body: object | string,
  ): Promise<{ readonly status: number; readonly json: unknown }> => {
    const response = await fetch(`${url}/v3/${path}`, {
      method: "POST",
      body: typeof body === "string" ? body : JSON.stringify(body),
    });
    return { status: response.status, json: await response.json() };
  };
  const put = (key: string, value: string) => ask("kv/put", { key: base64(key), value: base64(value) });
  const watchers = async (): Promise<string | undefined> =>
    /^etcd_debugging_mvcc_watcher_total (\d+)$/m.exec(await (await fetch(`${url}/metrics`)).text())?.[1];

  await t.test("1,000 watches receive a change and are removed on disconnect", async () => {
    const body = `{"create_request":{"key":"${base64("many")}"}}`;
    const streams = Array.from({ length: 1_000 }, () => open(url, "/v3/watch", body));
    await Promise.all(streams.map(({ has }) => has('"created":true')));
    await put("many", "heard");
    await Promise.all(streams.map(({ has }) => has(`"value":"${base64("heard")}"`)));
    for (const { socket } of streams) socket.destroy();
    await waitFor("the watcher is removed", async () => (await watchers()) === "0");
  });

  await t.test("a large response is complete, and an oversized request is rejected", async () => {
    const value = "v".repeat(100_000);
    for (let key = 0; key < 12; key++) await put(`long/${key}`, value);
    const { json } = await ask("kv/range", { key: base64("long/"), range_end: base64("long0") });
    const { kvs } = json as { readonly kvs: readonly { readonly value: string }[] };
    assert.deepEqual(
      kvs.map((kv) => kv.value),
      Array(12).fill(base64(value)),
    );
    const refused = await ask("kv/put", { key: base64("a"), value: "A".repeat(2_800_000) });
    assert.equal(refused.status, 429);
    assert.match((refused.json as { readonly message: string }).message, /^grpc: received message larger than max/);
    assert.equal((await ask("kv/put", `{"a":"${"A".repeat(3_000_000)}"}`)).status, 429);
  });

  await t.test("an oversized later message ends a request stream with RESOURCE_EXHAUSTED", async () => {
    const create = (key: string) => JSON.stringify({ create_request: { key } });
    const body = create(base64("a")) + create("A".repeat(2_800_000));
    const response = await fetch(`${url}/v3/watch`, { method: "POST", body });
    assert.match(await response.text(), /"error":\{"code":8,\s*"message":"grpc: received message larger than max/);
  });

  await t.test("/events starts with the current keys and resumes after a disconnect", async () => {
    await put("follow/a", "1");
    const first = open(url, "/events?prefix=follow/", undefined);
    await first.has('"key":"follow/a","value":"1"');
    await first.has("event: synced");
    await put("follow/a", "2");
    await first.has('"value":"2"');
    first.socket.destroy();
    const { json } = await ask("kv/txn", {
      success: [
        { request_put: { key: base64("follow/b"), value: base64("3") } },
        { request_delete_range: { key: base64("follow/a") } },
      ],
    });
    const revision = Number((json as { readonly header: { readonly revision: string } }).header.revision);
    const second = open(url, "/events?prefix=follow/", undefined, `Last-Event-ID: ${revision - 1}\r\n`);
    // Only the last change of a revision has an ID. Each HTTP chunk starts after \r\n.
    await second.has(`\r\ndata: {"type":"put","key":"follow/b","value":"3"`);
    await second.has(`id: ${revision}\ndata: {"type":"delete","key":"follow/a","mod_revision":${revision}}\n\n`);
    second.socket.destroy();

    await ask("kv/compaction", { revision });
    const late = open(url, "/events?prefix=follow/", undefined, "Last-Event-ID: 2\r\n");
    await late.has(`event: compacted\ndata: {"compact_revision":${revision}}`);
    await late.has('"key":"follow/b"');
    await late.has('event: synced\ndata: {"revision":');
    late.socket.destroy();
    for (const query of ["", "?prefix=a&key=b", "?prefix=a&revision=x", "?prefix=a&token=secret"]) {
      assert.equal((await fetch(`${url}/events${query}`)).status, 400, query);
    }
  });

  await t.test("shutdown ends the streams", async () => {
    const watch = open(url, "/v3/watch", `{"create_request":{"key":"${base64("a")}"}}`);
    const events = open(url, "/events?prefix=", undefined);
    await watch.has('"created":true');
    await events.has(": following");
    const closed = member.close();
    await watch.has('"error":{"code":14,');
    await events.has("event: ended");
    await Promise.all([watch.ended, events.ended, closed]);
  });
});
