// The client under measurement. Its argument is a ClientSetup in JSON. It sends the names and counts of its cases, and then
// runs one round for each name that it receives.
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { z } from "zod";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { clusterSource, Election, loadConfig, Mutex, openSession, Registry } from "../../../recipes/index.ts";
import { type ClientOptions, connect } from "../../../sdk/index.ts";
import { EntryCache } from "../../../server/core/wal/entry-cache.ts";
import { dial } from "../../../server/peers/dial.ts";
import { peerClientTls } from "../../../server/peers/peer-tls.ts";
import { host, type ManagedMember, type OwnPkiMember, password } from "./deployment.ts";
import { helloOf } from "./member-cases.ts";
import { type Case, type Operation, runRound } from "./meter.ts";

export interface ClientSetup {
  readonly managed: ManagedMember;
  readonly own: OwnPkiMember;
}

const { managed, own }: ClientSetup = JSON.parse(process.argv[2]!);
const logger = { debug() {}, info() {}, warn() {}, error() {} };
// Both sides run without the optimizing compiler, so 16 handshakes at once can take seconds.
const options = {
  endpoints: managed.url,
  tls: managed.tls,
  logger,
  connectTimeout: "30s",
  requestTimeout: "30s",
  liveness: { probeAfter: "15s", deadAfter: "30s" },
} satisfies ClientOptions;
const client = await connect(options);
const guest = await connect({ ...options, tls: managed.guest });
const registry = new Registry(client);
const fetchByName = registry.createFetch();
const backend = createServer((_, response) => response.end()).listen(0, host);
await once(backend, "listening");
await registry.register({ service: "backend", address: `${host}:${(backend.address() as AddressInfo).port}` });

async function connectAndClose(overrides: Partial<ClientOptions>): Promise<void> {
  await using other = await connect({ ...options, ...overrides });
  await other.kv.get("k");
}

// On a real member, only a slow follower fills this cache.
const walCacheBytes = 8 * 2 ** 20;
const walCache = new EntryCache(walCacheBytes, 1);
let walIndex = 0;

const leaked: X509Certificate[] = [];

const cases: Record<string, readonly [count: number, run: Operation, cache?: Case["cache"]]> = {
  control: [30, async () => leaked.push(new X509Certificate(managed.tls.cert))],
  "client with a certificate, closed": [30, () => connectAndClose({})],
  "client with a password, closed": [30, () => connectAndClose({ credentials: { username: "admin", password } })],
  "client with a wrong password": [
    30,
    (id) =>
      assert.rejects(connectAndClose({ credentials: { username: "admin", password: `p${id}` } }), {
        code: "AUTH_FAILED",
      }),
  ],
  "client that does not trust the member": [
    30,
    () => assert.rejects(connectAndClose({ endpoints: own.clientUrl, connectTimeout: "5s" }), /certificate/),
  ],
  "get of a new key": [1000, (id) => client.kv.get(`k${id}`)],
  "denied put": [500, (id) => assert.rejects(guest.kv.put(`k${id}`, ""), { code: "PERMISSION_DENIED" })],
  "watch of a new key": [
    300,
    async (id) => {
      for await (const _ of client.watch(`k${id}`, { snapshot: true })) break;
    },
  ],
  "session, closed": [150, async () => (await openSession(client)).close()],
  "lock with a new name": [200, (id) => new Mutex(client, `m${id}`).runExclusive(() => undefined)],
  "election with a new name": [200, (id) => new Election(client, `e${id}`).lead("v", () => undefined)],
  "registration and resolver of a new service": [
    100,
    async (id) => {
      await using _registration = await registry.register({ service: `s${id}`, address: "10.0.3.1:80" });
      await using _resolver = await registry.resolve(`s${id}`);
    },
  ],
  "fetch of a new path": [300, async (id) => (await fetchByName(`http://backend/p${id}`)).text()],
  "configuration with a new prefix": [
    100,
    async (id) => {
      await using _config = await loadConfig({
        schema: z.object({}),
        sources: [clusterSource(client, { prefix: `c${id}/`, required: false })],
      });
    },
  ],
  "a member's connection to a peer": [
    40,
    async (id) => {
      const dialOptions = { clock: systemClock, timeoutMs: 30_000, tls: () => peerClientTls(own.peerTls) };
      (await dial(own.peerUrl, helloOf("members", id), dialOptions)).socket.destroy();
    },
  ],
  "a member's WAL cache, small entries": [
    10_000,
    async () => walCache.add({ kind: "normal", term: 1, index: ++walIndex, data: Buffer.allocUnsafe(40) }),
    { rounds: 16, maxBytes: walCacheBytes },
  ],
};

process.on("message", async (name: string) => {
  const [count, run] = cases[name]!;
  await runRound({ count, run, concurrency: 16 });
  process.send!("done");
});
process.send!(Object.entries(cases).map(([name, [count, , cache]]) => ({ name, count, cache })));
