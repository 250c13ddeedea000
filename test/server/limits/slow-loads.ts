// Clients that read slowly or not at all, for tests against a real member. All of them authenticate as root.
import { once } from "node:events";
import type { ClientHttp2Stream } from "node:http2";
import { connect, type Socket } from "node:net";
import type { TestContext } from "node:test";
import { Metadata } from "nice-grpc";
import { AuthenticateResponse, WatchRequest } from "../../../proto/gen/etcdserverpb/rpc.ts";
import type { Client } from "../../../sdk/index.ts";
import { frameType, settingId } from "../../../server/transport/http2-constants.ts";
import type { ServerUnderTest } from "../../support/server-under-test.ts";
import { waitFor } from "../../support/wait.ts";
import { openWire, type Wire } from "../../support/wire.ts";
import * as h2 from "../transport/support/wire.ts";
import { credentials, enableAuth, startLimited } from "./limited-member.ts";
import { field, frame, RawGrpc } from "./raw-grpc.ts";

export const rangePath = "/etcdserverpb.KV/Range";
export const rangeStreamPath = "/etcdserverpb.KV/RangeStream";
export const watchPath = "/etcdserverpb.Watch/Watch";

/** Only bounds a hung test. */
export const hungMs = 480_000;

export const rangeOf = (prefix: string) => ({
  key: Buffer.from(prefix),
  rangeEnd: Buffer.from(`${prefix.slice(0, -1)}0`),
});

/** An encoded RangeRequest for a prefix that ends with a slash. */
export const listOf = (prefix: string): Buffer =>
  Buffer.concat([field(1, rangeOf(prefix).key), field(2, rangeOf(prefix).rangeEnd)]);

export function watchOf(prefix: string, startRevision = 0n): Buffer {
  const value = { ...rangeOf(prefix), startRevision };
  return frame(
    WatchRequest.encode(WatchRequest.fromPartial({ requestUnion: { $case: "createRequest", value } })).finish(),
  );
}

/**
 * - `reading`: receives everything.
 * - `stalled`: never opens its flow-control window beyond the default of 64 KiB.
 */
export type WatcherKind = "reading" | "stalled";

/** A member with a budget of 256 MiB and auth enabled, and its clients. Everything is closed when the test ends. */
export class Scene {
  readonly member: ServerUnderTest;
  readonly root: Client;
  readonly token: string;
  /** Plain gRPC, because the SDK would hide errors by retrying. */
  readonly wire: Wire;
  readonly #t: TestContext;

  private constructor(t: TestContext, member: ServerUnderTest, root: Client, token: string) {
    this.#t = t;
    this.member = member;
    this.root = root;
    this.token = token;
    this.wire = openWire(member.endpoint);
    t.after(() => this.wire.close());
  }

  static async start(t: TestContext, args: readonly string[] = []): Promise<Scene> {
    const [member] = await startLimited(t, 1, args);
    const root = await enableAuth(member.endpoint);
    t.after(() => root.close());
    return new Scene(t, member, root, await logIn(member, credentials.username, credentials.password));
  }

  /** Options for a call of {@link wire}. The timeout is far below the time that the slow clients would need. */
  get call() {
    return { metadata: Metadata({ token: this.token }), signal: AbortSignal.timeout(60_000) };
  }

  async put(key: string, bytes: number): Promise<void> {
    await this.wire.kv.put({ key: Buffer.from(key), value: Buffer.alloc(bytes) }, this.call);
  }

  async fill(prefix: string, count: number, bytes: number): Promise<void> {
    for (let i = 0; i < count; i++) await this.put(`${prefix}${i}`, bytes);
  }

  /** Returns the number of keys that a list returned. */
  async list(prefix: string): Promise<number> {
    return (await this.wire.kv.range(rangeOf(prefix), this.call)).kvs.length;
  }

  /** The sum of all samples whose name and labels start with `prefix`. */
  async metric(prefix: string): Promise<number> {
    const lines = (await (await fetch(`${this.member.endpoint}/metrics`)).text()).split("\n");
    return lines.reduce((sum, line) => sum + (line.startsWith(prefix) ? Number(line.split(" ").at(-1)) : 0), 0);
  }

  pool(name: string): Promise<number> {
    return this.metric(`quorate_memory_pool_used_bytes{pool="${name}"}`);
  }

  connect(): RawGrpc {
    const raw = new RawGrpc(this.member.endpoint);
    this.#t.after(() => raw[Symbol.dispose]());
    return raw;
  }

  /** Sends requests on one new connection and reads no responses. Resolves when the first response has begun. */
  async stall(path: string, request: Buffer, count = 1, token = this.token): Promise<ClientHttp2Stream[]> {
    const raw = this.connect();
    const streams = Array.from({ length: count }, () => raw.open(path, { token }).end(frame(request)));
    await Promise.race(streams.map((stream) => once(stream, "response")));
    return streams;
  }

  /** Lists a prefix on a new connection, and reads the response at 100 kB/s. */
  async listSlowly(prefix: string): Promise<ClientHttp2Stream> {
    const [stream] = (await this.stall(rangePath, listOf(prefix))) as [ClientHttp2Stream];
    const timer = setInterval(() => stream.read(10_000), 100);
    this.#t.after(() => clearInterval(timer));
    return stream;
  }

  /** Opens one connection per watcher. Node's HTTP/2 client would need more CPU time than the member. */
  async watchFromMany(prefix: string, count: number, kind: WatcherKind): Promise<Socket[]> {
    const before = await this.metric("etcd_debugging_mvcc_watcher_total");
    const open = [
      h2.settings([settingId.initialWindowSize, 2 ** 30]),
      h2.frame(frameType.windowUpdate, 0, 0, h2.uint32(2 ** 30)),
    ];
    const request = Buffer.concat([
      h2.preface,
      ...(kind === "reading" ? open : []),
      h2.headersFrame(1, h2.grpcHeaders(watchPath, [["token", this.token]]), false),
      h2.dataFrame(1, watchOf(prefix), false),
    ]);
    const { hostname: host, port } = new URL(this.member.endpoint);
    const onread = { buffer: Buffer.alloc(256 * 1024), callback: () => true };
    const sockets: Socket[] = [];
    this.#t.after(() => sockets.map((socket) => socket.destroy()));
    while (sockets.length < count) {
      const batch = Array.from({ length: Math.min(500, count - sockets.length) }, () =>
        connect({ host, port: Number(port), onread }),
      );
      sockets.push(...batch);
      // A reset shows as missing bytes.
      for (const socket of batch) socket.on("error", () => undefined).write(request);
      await waitFor("the connections are served", () => batch.every(({ bytesRead }) => bytesRead > 0), hungMs);
    }
    const exist = async () => (await this.metric("etcd_debugging_mvcc_watcher_total")) >= before + count;
    await waitFor("the watchers exist", exist, hungMs, 50);
    return sockets;
  }

  /** Overwrites ten keys with `megabytes` in total. */
  async overwrite(megabytes: number): Promise<void> {
    for (let round = 0; round < megabytes; round++) {
      await Promise.all(Array.from({ length: 10 }, (_, i) => this.put(`overwritten/${i}`, 100_000)));
    }
  }

  async alarms(): Promise<readonly unknown[]> {
    return (await this.root.maintenance.alarms()).alarms;
  }
}

/** Returns a token. */
export async function logIn({ endpoint }: ServerUnderTest, name: string, password: string): Promise<string> {
  using raw = new RawGrpc(endpoint);
  const login = frame(Buffer.concat([field(1, name), field(2, password)]));
  const response = await raw.open("/etcdserverpb.Auth/Authenticate").end(login).toArray();
  return AuthenticateResponse.decode(Buffer.concat(response).subarray(5)).token;
}

/** Resolves when every socket has received `bytes`. */
export const received = (sockets: readonly Socket[], bytes: number): Promise<void> =>
  waitFor("every watcher has its events", () => sockets.every(({ bytesRead }) => bytesRead >= bytes), hungMs, 50);
