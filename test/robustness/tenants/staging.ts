// Usage: node staging.js CREDENTIALS_FILE ENDPOINT
// Takes as much of one member as it can with the credentials of staging, prints what it got, and holds it until it is killed.
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect as connectHttp2 } from "node:http2";
import { connect as connectTcp, type Socket } from "node:net";
import { connect as connectTls, createSecureContext } from "node:tls";
import {
  AuthenticateRequest,
  LeaseGrantRequest,
  LeaseGrantResponse,
  PutRequest,
  WatchRequest,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import { LockRequest } from "../../../proto/gen/v3lockpb/v3lock.ts";
import { frame, repeat, responseOf } from "../../server/limits/raw-grpc.ts";
import { sleep } from "../../support/wait.ts";

/** Each exceeds what a member with a budget of 256 MiB can give to all users together. */
const wanted = {
  connections: 1900,
  silentSockets: 600,
  watchStreams: 70,
  watchersEach: 1000,
  waiters: 900,
  leases: 256_000,
  streams: 9500,
};

const [credentialsFile, endpoint] = process.argv.slice(2) as [string, string];
const secureContext = createSecureContext(JSON.parse(readFileSync(credentialsFile, "utf8")).tls);
const address = { host: "127.0.0.1", port: Number(new URL(endpoint).port) };
const ignore = (): void => undefined;

async function openSession() {
  const session = connectHttp2(endpoint, { secureContext, maxSessionMemory: 4096 }).on("error", ignore);
  await once(session, "remoteSettings");
  return (path: string) =>
    session.request({ ":method": "POST", ":path": path, "content-type": "application/grpc" }).on("error", ignore);
}

const watchRequest = (key: string, startRevision = 0n): Buffer => {
  const requestUnion = { $case: "createRequest", value: { key: Buffer.from(key), startRevision } } as const;
  return frame(WatchRequest.encode(WatchRequest.create({ requestUnion })).finish());
};

const sockets = new Set<Socket>();

/** Resolves when the connection is established or has failed. */
function openIdleConnection(): Promise<unknown> {
  const socket = connectTls({ ...address, secureContext, ALPNProtocols: ["h2"] });
  sockets.add(socket.on("error", ignore).on("close", () => sockets.delete(socket)));
  // The HTTP/2 preface and an empty SETTINGS frame.
  socket.write(Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0", "latin1"));
  return new Promise((resolve) => socket.on("data", resolve).once("close", resolve));
}

async function inParallel(workers: number, count: number, step: (index: number) => Promise<unknown>): Promise<void> {
  let next = 0;
  const work = async (): Promise<void> => {
    while (next < count) await step(next++);
  };
  await Promise.all(Array.from({ length: workers }, work));
}

async function takeLeases(): Promise<void> {
  const request = frame(LeaseGrantRequest.encode({ ID: 0n, TTL: 86_400n }).finish());
  let attempts = 0;
  const work = async (): Promise<void> => {
    while (attempts++ < wanted.leases) {
      const { status, message } = await responseOf(open("/etcdserverpb.Lease/LeaseGrant").end(request));
      if (message.includes("lease limit exceeded")) return;
      if (status !== 0) await sleep(250);
    }
  };
  await Promise.all(Array.from({ length: 256 }, work));
}

function takeWatchers(): void {
  const requests = repeat(watchRequest("staging/watched"), wanted.watchersEach);
  for (const stream of watchStreams) stream.resume().write(requests);
}

async function takeWaiters(): Promise<void> {
  const grant = open("/etcdserverpb.Lease/LeaseGrant");
  grant.end(frame(LeaseGrantRequest.encode({ ID: 0n, TTL: 86_400n }).finish()));
  const lease = LeaseGrantResponse.decode(Buffer.concat(await grant.toArray()).subarray(5)).ID;
  const lock = (lease: bigint) =>
    open("/v3lockpb.Lock/Lock").end(
      frame(LockRequest.encode({ name: Buffer.from(`staging/lock-${address.port}`), lease }).finish()),
    );
  await responseOf(lock(lease));
  await inParallel(32, wanted.waiters, async (index) => {
    const id = BigInt(address.port * 100_000 + index);
    const request = LeaseGrantRequest.encode({ ID: id, TTL: 86_400n }).finish();
    await responseOf(open("/etcdserverpb.Lease/LeaseGrant").end(frame(request)));
    lock(id).resume();
    // Stay below the rate limit.
    await sleep(100);
  });
}

/** Opens watch streams that replay a history of large values and are never read. */
async function takeStreams(): Promise<void> {
  const put = PutRequest.create({ key: Buffer.from("staging/large"), value: Buffer.alloc(8 * 1024) });
  for (let i = 0; i < 40; i++)
    await responseOf(open("/etcdserverpb.KV/Put").end(frame(PutRequest.encode(put).finish())));
  for (let i = 0; i < wanted.streams; i++) {
    spares[i % spares.length]!("/etcdserverpb.Watch/Watch").write(watchRequest("staging/large", 1n));
    if (i % 100 === 0) await sleep(50);
  }
}

/** Keeps many logins pending, each under a new name. */
function takeLogins(): void {
  void inParallel(200, Number.POSITIVE_INFINITY, async (index) => {
    const request = AuthenticateRequest.encode({ name: `user${index}`, password: "guess" }).finish();
    await responseOf(openLogin("/etcdserverpb.Auth/Authenticate").end(frame(request)));
    await sleep(100);
  }).catch(ignore);
}

const open = await openSession();
const openLogin = await openSession();
const spares = await Promise.all(Array.from({ length: 40 }, openSession));
const watchStreams = Array.from({ length: wanted.watchStreams }, () => open("/etcdserverpb.Watch/Watch"));
const take = (what: string, work: () => Promise<void>) =>
  work().then(() => console.error(`staging has taken the ${what} of ${endpoint}`));
await Promise.all([
  take("connections", () => inParallel(8, wanted.connections, openIdleConnection)),
  take("waiters", takeWaiters).then(() => take("leases", takeLeases)),
]);
takeLogins();
await take("streams", takeStreams);
takeWatchers();
console.log(`holding ${sockets.size} idle connections`);
// Keep pressing, also after the user has been deleted.
for (;;) {
  for (let i = 0; i < wanted.silentSockets; i++) connectTcp(address).on("error", ignore).resume();
  for (let i = 0; i < 100; i++) await Promise.all([openIdleConnection(), sleep(100)]);
}
