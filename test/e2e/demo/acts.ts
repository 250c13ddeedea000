// The demo's scenarios. Each shows and verifies one feature.
import * as grpc from "@grpc/grpc-js";
import { z } from "zod";
import {
  type ConfigRejection,
  cluster,
  defaults,
  Election,
  type Endpoint,
  loadConfig,
  Mutex,
  Registry,
} from "../../../recipes/index.ts";
import { type Client, op } from "../../../sdk/index.ts";
import { sleep } from "../../support/wait.ts";
import { startShop } from "../example/running-shop.ts";
import type { Actor, Cast } from "./cast.ts";
import { greet } from "./greeting.ts";
import { electionName, lockName, serviceName } from "./messages.ts";
import { type Stage, seconds } from "./stage.ts";

export interface Scene {
  readonly stage: Stage;
  readonly client: Client;
  readonly cast: Cast;
}

const limitMs = 60_000;

/** Like `waitFor`, but returns false on timeout. */
async function comesTrue(condition: () => boolean | Promise<boolean>): Promise<boolean> {
  const endMs = performance.now() + limitMs;
  while (!(await condition())) {
    if (performance.now() > endMs) return false;
    await sleep(10);
  }
  return true;
}

const nameOf = ({ metadata }: Endpoint): string => (metadata as { readonly name: string }).name;

/** A gRPC client that finds the service by name. */
class Greetings implements Disposable {
  readonly #client: grpc.Client;

  constructor(registry: Registry) {
    // A dead instance stays listed until its lease expires. Until then, idempotent calls are retried on another one.
    const channel = registry.createGrpcChannel(grpc, serviceName, { definition: { greet }, idempotent: ["greet"] });
    this.#client = new grpc.Client(serviceName, grpc.credentials.createInsecure(), { channelOverride: channel });
  }

  call(from: string): Promise<string> {
    // While the channel connects, a call waits instead of failing.
    const metadata = new grpc.Metadata({ waitForReady: true });
    return new Promise((resolve, reject) => {
      this.#client.makeUnaryRequest(
        greet.path,
        greet.requestSerialize,
        greet.responseDeserialize,
        from,
        metadata,
        { deadline: Date.now() + limitMs },
        (error, answer) => (error === null && answer !== undefined ? resolve(answer) : reject(error)),
      );
    });
  }

  [Symbol.dispose](): void {
    this.#client.close();
  }
}

/** Service discovery: instances register, a client finds them, and one is killed. */
export async function discovery({ stage, client, cast }: Scene): Promise<void> {
  stage.act("Service discovery: two instances, and a client that knows only the service name");
  const registry = new Registry(client);
  const greeters = [cast.start("greeter", "greeter-1"), cast.start("greeter", "greeter-2")] as const;
  let ttlMs = 0;
  for (const greeter of greeters) {
    const registered = await greeter.waitForReport("registered");
    ttlMs = registered.ttlMs;
    stage.line(greeter.name, `listens on ${registered.address} and registers (process ${greeter.pid})`);
  }
  await using greeterList = await registry.resolve(serviceName);
  stage.line("client", `resolves ${serviceName}: ${greeterList.endpoints.map(({ address }) => address).join(", ")}`);
  stage.claim("the client sees both", greeterList.endpoints.length === 2);

  using greetings = new Greetings(registry);
  const answers = new Set<string>();
  const heardBoth = await comesTrue(async () => answers.add(await greetings.call("client")).size === 2);
  for (const answer of answers) stage.line("client", `calls over gRPC and receives "${answer}"`);
  stage.claim(`calls to ${serviceName} reach both`, heardBoth);
  await oneDies({ stage, client, cast }, greeters, greeterList, greetings, ttlMs);
  stage.claim("the other instance deregisters gracefully", await greeters[1].leaves());
}

async function oneDies(
  { stage }: Scene,
  [victim, survivor]: readonly [Actor, Actor],
  list: { readonly endpoints: readonly Endpoint[] },
  greetings: Greetings,
  ttlMs: number,
): Promise<void> {
  stage.act("Failure detection: one instance is killed");
  // The server adds 10% to a TTL for clock drift, counted from the last keepalive, so kill the victim some time after
  // one. Suspend it until then: keepalives are jittered, and one in flight is reported only when its response arrives.
  const headStartMs = ttlMs * 0.28;
  await victim.waitForReport("renewed", victim.count("renewed"));
  await victim.freeze();
  await sleep(headStartMs);
  await victim.kill();
  const killedMs = performance.now();
  stage.line(victim.name, `is killed (SIGKILL) ${seconds(headStartMs)} after its last keepalive`);
  const answers: string[] = [];
  const isGone = await comesTrue(async () => {
    answers.push(await greetings.call("client"));
    await sleep(100);
    return list.endpoints.every((endpoint) => nameOf(endpoint) !== victim.name);
  });
  const vanishedMs = performance.now() - killedMs;
  stage.aside(`its lease has a TTL of ${seconds(ttlMs)}; the server adds 10% for clock drift`);
  stage.claim(
    `its endpoint was removed after ${seconds(vanishedMs)}, within the TTL of ${seconds(ttlMs)}`,
    isGone && vanishedMs <= ttlMs,
  );
  const isUnhurt = answers.every((answer) => answer.includes(survivor.name));
  stage.claim(`meanwhile ${answers.length} calls succeeded, all served by ${survivor.name}`, isUnhurt);
}

/** Locks: fencing rejects a write from a holder that was paused past its TTL. */
export async function lock({ stage, client, cast }: Scene): Promise<void> {
  stage.act("Distributed lock: two workers, and a holder that is paused");
  const mutex = new Mutex(client, lockName);
  const first = cast.start("worker", "worker-1");
  const { token } = await first.waitForReport("acquired");
  stage.line(first.name, `holds the lock ${lockName}, with fencing token ${token}`);
  const second = cast.start("worker", "worker-2");
  const isQueued = await comesTrue(async () => (await mutex.inspect()).waiters.length === 1);
  const { holder, waiters } = await mutex.inspect();
  stage.line(second.name, "waits for the lock");
  stage.claim(
    `the lock is held by ${holder?.info?.label} (process ${holder?.info?.pid}); next is ${waiters[0]?.info?.label}`,
    isQueued && holder?.info?.label === first.name && waiters[0]?.info?.label === second.name,
  );
  first.tell({ kind: "write", text: "worker-1: balance is 100" });
  await first.waitForReport("wrote");
  stage.line(first.name, "writes under the lock");

  await first.freeze();
  stage.line(first.name, "is paused (SIGSTOP) while holding the lock");
  const { token: next } = await second.waitForReport("acquired");
  stage.line(second.name, `acquires the lock after the lease expires, with token ${next}`);
  stage.claim(`the fencing token increased: ${token} < ${next}`, BigInt(next) > BigInt(token));
  second.tell({ kind: "write", text: "worker-2: balance is 250" });
  await second.waitForReport("wrote");
  stage.line(second.name, "writes under the lock");

  first.thaw();
  stage.line(first.name, "resumes and tries to write");
  first.tell({ kind: "write", text: "worker-1: balance is 90" });
  const { by } = await first.waitForReport("refused");
  stage.claim("it detects that the lock is lost before sending the write", by === "itself");
  first.tell({ kind: "send-prepared" });
  const refused = await first.waitForReport("refused", 1);
  stage.claim(`the server rejects a write prepared with the stale token ${token}`, refused.by === "server");
  const ledger = await client.kv.get("demo/ledger-text");
  stage.claim(`the ledger contains "${ledger?.value}"`, ledger?.value === "worker-2: balance is 250");
  await first.kill();
  stage.claim("the lock is released when its holder shuts down", (await second.leaves()) && (await isFree(mutex)));
}

const isFree = async (mutex: Mutex): Promise<boolean> => (await mutex.inspect()).holder === undefined;

/** Leader election: the leader is killed, and an observer sees its successor. */
export async function election({ stage, client, cast }: Scene): Promise<void> {
  stage.act("Leader election: the leader is killed and replaced");
  const seen: string[] = [];
  const epochs: bigint[] = [];
  await using watch = new Election(client, electionName).observe();
  const observing = (async () => {
    for await (const { leader } of watch) {
      seen.push(leader?.value ?? "nobody");
      if (leader !== undefined) epochs.push(leader.epoch);
      stage.line("observer", leader === undefined ? "no leader" : `${leader.value} leads, epoch ${leader.epoch}`);
    }
  })();
  await comesTrue(() => seen.length === 1);
  const first = cast.start("candidate", "node-1");
  await first.waitForReport("leads");
  const second = cast.start("candidate", "node-2");
  const isStanding = await comesTrue(
    async () => (await new Election(client, electionName).inspect()).candidates.length === 1,
  );
  const isSeen = await comesTrue(() => seen.at(-1) === "node-1");
  stage.claim("node-1 leads and node-2 stands by", isStanding && isSeen);
  await first.kill();
  const killedMs = performance.now();
  stage.line("node-1", "is killed (SIGKILL)");
  await second.waitForReport("leads");
  stage.line("node-2", `leads, ${seconds(performance.now() - killedMs)} later`);
  const isFollowed = await comesTrue(() => seen.at(-1) === "node-2");
  stage.claim(
    `an observer saw ${seen.join(", then ")}, with increasing epochs`,
    isFollowed && seen.join() === "nobody,node-1,node-2" && epochs[1]! > epochs[0]!,
  );
  const hasLeft = await second.leaves();
  stage.claim(
    "resigning releases leadership immediately",
    hasLeft && (await comesTrue(() => seen.at(-1) === "nobody")),
  );
  await watch.close();
  await observing;
}

const settingsSchema = z.object({
  http: z.object({ port: z.number().int(), timeoutMs: z.number().int().min(1) }),
  mode: z.enum(["fast", "safe"]),
});

/** Configuration: typed values are reloaded while in use. */
export async function config({ stage, client }: Scene): Promise<void> {
  stage.act("Configuration: typed values with hot reload");
  const prefix = "demo/config/";
  await using settings = await loadConfig({
    schema: settingsSchema,
    sources: [defaults({ http: { port: 8080, timeoutMs: 1000 }, mode: "safe" }), cluster(client, { prefix })],
    logger: { debug: () => undefined, info: () => undefined, warn: () => undefined, error: () => undefined },
  });
  const show = (): string => JSON.stringify(settings.current);
  stage.line("program", `starts with ${show()}`);
  let changes = 0;
  settings.on("change", () => (changes += 1));
  let rejection: ConfigRejection | undefined;
  settings.on("rejected", (rejected) => (rejection = rejected));

  await client
    .txn()
    .then(op.put(`${prefix}http/timeoutMs`, "250"), op.put(`${prefix}mode`, "fast"))
    .commit();
  stage.line("operator", "sets http.timeoutMs to 250 and mode to fast, in one transaction");
  const isChanged = await comesTrue(() => settings.current.http.timeoutMs === 250);
  stage.line("program", `now has ${show()}`);
  stage.claim("both values were applied as one change", isChanged && settings.current.mode === "fast" && changes === 1);

  const before = settings.current;
  await client.kv.put(`${prefix}http/timeoutMs`, "soon");
  stage.line("operator", "sets http.timeoutMs to soon");
  const isRejected = await comesTrue(() => rejection !== undefined);
  stage.line("program", `refuses: ${rejection?.error.message}`);
  stage.claim(
    "the invalid update is reported, and the previous values stay in effect",
    isRejected && settings.current === before,
  );
  await client.kv.put(`${prefix}http/timeoutMs`, "500");
  const isTaken = await comesTrue(() => settings.current.http.timeoutMs === 500);
  stage.claim("the next valid update is applied", isTaken && settings.rejected === undefined);
}

/** Frameworks: the example application, whose services call each other by name. */
export async function frameworks({ stage }: Scene): Promise<void> {
  stage.act("Frameworks: the example shop on NestJS, Fastify and Express, with its own member and RBAC");
  await using shop = await startShop();
  for (const program of ["shop", "prices", "stock"]) {
    for (const pid of shop.pids(program)) stage.line(program, `is registered (process ${pid})`);
  }
  const prices = [(await shop.order("apple")).price];
  process.kill(shop.pids("prices")[0]!, "SIGKILL");
  stage.line("prices", "loses one instance (SIGKILL)");
  for (let count = 0; count < 2; count++) prices.push((await shop.order("apple")).price);
  stage.claim(`three orders passed through all services, at ${prices.join(", ")}`, prices.join() === "100,101,102");
  await shop.client.close();
  const [status] = await shop.main.stop();
  stage.claim("on SIGTERM, the other processes drain and exit with code 0", status === 0);
}
