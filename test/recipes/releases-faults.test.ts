// Publishes releases while instances and publishers are partitioned and killed, the history is compacted and the server
// is killed. The seed determines the faults, but not their timing. Two rules are checked at every change:
// 1. An instance's values are exactly those of one release.
// 2. A canary that one of its instances rejects never reaches another instance.
import assert from "node:assert/strict";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { z } from "zod";
import { type Config, ConfigReleases, type ConfigTree, RecipeError } from "../../recipes/index.ts";
import { AbortError, type Client, ClientError, connect } from "../../sdk/index.ts";
import { createRandom, type Random } from "../../server/lib/random.ts";
import { eachTarget, fastClient, lenientLiveness, type World } from "../sdk/harness.ts";
import { iterations } from "../support/iterations.ts";
import { searchSeed } from "../support/seed.ts";
import { TcpProxy } from "../support/tcp-proxy.ts";
import { sleep, waitFor } from "../support/wait.ts";
import { startWith } from "./releases-support.ts";

const seeds = iterations(4, 500);
/** Seeds that share the server, and therefore each other's compactions and the server kill. */
const seedsPerBatch = 25;
const ids = ["a", "b", "c"];
const rounds = 3;
/** Outlasts a server restart on an overloaded machine. */
const timeoutMs = 300_000;
const longWait = { timeout: timeoutMs } as const;

const counts = { released: 0, rolledBack: 0, rejections: 0, partitions: 0, kills: 0, compactions: 0 };

const connectTo = (endpoints: string): Promise<Client> =>
  connect({ endpoints, ...fastClient, ...lenientLiveness, requestTimeout: "1m", lazy: true });

interface Published {
  readonly values: ConfigTree;
  readonly canaries: readonly string[];
  /** The canary that rejects it. */
  readonly breaks: string | undefined;
}

interface Instance {
  readonly proxy: TcpProxy;
  readonly client: Client;
  readonly config: Config<ConfigTree>;
}

class Scenario {
  readonly violations: string[] = [];
  readonly #world: World;
  readonly #admin: Client;
  readonly #random: Random;
  readonly #name: string;
  readonly #operator: ConfigReleases;
  readonly #published = new Map<unknown, Published>();
  readonly #instances = new Map<string, Instance>();

  constructor(world: World, admin: Client, seed: number) {
    this.#world = world;
    this.#admin = admin;
    this.#random = createRandom(seed);
    this.#name = `seed${seed}`;
    this.#operator = new ConfigReleases(admin, this.#name);
  }

  async run(): Promise<void> {
    await using proxy = await TcpProxy.start(this.#world.server.endpoint);
    await using client = await connectTo(proxy.endpoint);
    try {
      await Promise.all(ids.map((id) => this.#start(id)));
      for (let tag = 1; tag <= rounds; tag++) await this.#round(tag, new ConfigReleases(client, this.#name), proxy);
      const stable = (await this.#operator.get(longWait))?.values ?? {};
      const hasConverged = ({ config }: Instance): boolean => isDeepStrictEqual(config.current, stable);
      if (this.violations.length > 0) return;
      await waitFor(`${this.#name} converges`, () => [...this.#instances.values()].every(hasConverged), timeoutMs);
    } finally {
      for (const instance of this.#instances.values()) await this.#kill(instance);
    }
  }

  #check(id: string, values: ConfigTree): void {
    const release = this.#published.get(values["tag"]);
    if (!isDeepStrictEqual(values, release?.values ?? {})) {
      this.violations.push(`${this.#name}: ${id} saw a mix of releases: ${JSON.stringify(values)}`);
    } else if (release?.breaks !== undefined && !release.canaries.includes(id)) {
      this.violations.push(`${this.#name}: a canary that ${release.breaks} rejects reached ${id}`);
    }
  }

  async #start(id: string): Promise<void> {
    const proxy = await TcpProxy.start(this.#world.server.endpoint);
    const client = await connectTo(proxy.endpoint);
    const schema = z.record(z.string(), z.unknown()).refine(({ breaks }) => breaks !== id);
    const config = await startWith(schema, client, this.#name, { instance: id, session: { ttl: "5m" } });
    this.#instances.set(id, { proxy, client, config });
    this.#check(id, config.current);
    config.on("change", (next) => this.#check(id, next));
    config.on("rejected", () => counts.rejections++);
  }

  /** Like SIGKILL: nothing that the instance does from now on reaches the server. */
  async #kill({ proxy, client, config }: Instance): Promise<void> {
    await proxy.close();
    await client.close({ release: false, timeout: 0 });
    await config.close();
  }

  async #round(tag: number, publisher: ConfigReleases, publisherProxy: TcpProxy): Promise<void> {
    const random = this.#random;
    const pick = <T>(choices: readonly T[]): T => choices[random.below(choices.length)]!;
    const rest = pick(ids);
    const canaries = ids.filter((id) => id !== rest);
    const breaks = pick([undefined, pick(canaries), pick(canaries)]);
    // Each release has a key that no other has, so both missing and leftover values are noticed.
    const values = { tag, [`only${tag}`]: tag, nested: { tag, [`only${tag}`]: tag }, ...(breaks && { breaks }) };
    this.#published.set(tag, { values, canaries, breaks });
    const victimId = pick([breaks ?? rest, pick(ids)]);
    const victim = this.#instances.get(victimId)!;
    const fault = pick(["stall", "stall", "dropReports", "disconnect", "kill", "none"] as const);
    const publisherFault = pick(["none", "none", "loseResponse", "killAtOnce", "killOnProgress"] as const);
    const [isPromotedByHand, isCompacted, delayMs] = [pick([true, false]), pick([true, false]), random.below(20)];

    if (fault === "stall") victim.proxy.blackhole();
    if (fault === "dropReports") victim.proxy.blackhole("toServer");
    if (fault === "disconnect") await victim.proxy.refuse();
    if (fault === "kill") await this.#kill(victim);
    if (fault !== "none") counts[fault === "kill" ? "kills" : "partitions"]++;

    const killed = new AbortController();
    let onReported!: () => void;
    const reported = new Promise<void>((resolve) => {
      onReported = resolve;
    });
    if (publisherFault === "loseResponse") publisherProxy.cutNext("toClient");
    const publishing = publisher
      .publish(values, {
        ...longWait,
        ...{ canary: { instances: canaries }, bakeTime: random.below(5), wait: true, signal: killed.signal },
        onProgress: ({ instances }) => {
          if (!instances.some(({ isCanary, state }) => isCanary && state !== "pending" && state !== "baking")) return;
          if (publisherFault === "killOnProgress") killed.abort();
          onReported();
        },
      })
      .catch((error: unknown) => {
        if (!killed.signal.aborted || !(error instanceof AbortError || error instanceof RecipeError)) throw error;
      });
    if (publisherFault === "killAtOnce") void sleep(delayMs).then(() => killed.abort());
    // The fault lasts until the publisher has had the chance to act on the other canary's report alone.
    await Promise.race([reported, publishing]);
    if (isPromotedByHand) await this.#operator.promote(longWait).catch(ignoreConflict);
    const { rollout } = await this.#operator.status(longWait);
    // A wrong verdict leads to a promotion only if the publisher acts before the fault ends, so check the verdict too.
    if (rollout?.verdict === "passed" && breaks !== undefined) {
      this.violations.push(`${this.#name}: a canary that ${breaks} rejects has passed`);
    }
    await sleep(delayMs);
    if (isCompacted) await this.#compact();
    if (fault === "kill") await this.#restart(victimId, pick([true, false]));
    else {
      victim.proxy.heal();
      await victim.proxy.accept();
    }
    await publishing;
    await this.#operator.finish(longWait);
    const release = await this.#operator.get(longWait);
    const isReleased = release?.values["tag"] === tag;
    counts[isReleased ? "released" : "rolledBack"]++;
    if (isReleased && breaks !== undefined) this.violations.push(`${this.#name}: a rejected canary was promoted`);
  }

  /** Starts a killed instance again, before or after its lease expires. */
  async #restart(id: string, isBeforeExpiry: boolean): Promise<void> {
    const { items } = await untilDone(() => this.#admin.kv.list({ prefix: `${this.#name}/reports/instances/${id}#` }));
    if (isBeforeExpiry) await this.#start(id);
    for (const { leaseId } of items) await untilDone(() => this.#admin.lease.revoke(leaseId), "LEASE_NOT_FOUND");
    if (!isBeforeExpiry) await this.#start(id);
  }

  async #compact(): Promise<void> {
    await untilDone(() => this.#admin.kv.compact(this.#admin.revision), "COMPACTED");
    counts.compactions++;
  }
}

function ignoreConflict(error: unknown): void {
  if (!(error instanceof RecipeError && error.code === "CONFLICT")) throw error;
}

/** Retries across the server kill. The error `doneCode` means that an earlier attempt has had the effect. */
async function untilDone<T>(call: () => Promise<T>, doneCode?: string): Promise<T> {
  let result!: T;
  await waitFor(
    "the server responds",
    async () => {
      try {
        result = await call();
        return true;
      } catch (error) {
        if (!(error instanceof ClientError)) throw error;
        if (error.code !== doneCode && !error.retryable && error.outcome !== "unknown") throw error;
        return error.code === doneCode;
      }
    },
    timeoutMs,
  );
  return result;
}

eachTarget((world) => {
  test("under faults, no instance sees a mix of releases or another instance's rejected canary", async (t) => {
    const first = searchSeed();
    await using admin = await connectTo(world.server.endpoint);
    for (const name of Object.keys(counts)) counts[name as keyof typeof counts] = 0;
    for (let done = 0; done < seeds; done += seedsPerBatch) {
      const length = Math.min(seedsPerBatch, seeds - done);
      const scenarios = Array.from({ length }, (_, index) => new Scenario(world, admin, first + done + index));
      const roundsBefore = counts.released + counts.rolledBack;
      const killServer = async (): Promise<void> => {
        await waitFor(
          "some rounds have ended",
          () => counts.released + counts.rolledBack >= roundsBefore + length,
          timeoutMs,
        );
        await world.server.kill();
        await world.server.start();
      };
      const outcomes = await Promise.allSettled([...scenarios.map((scenario) => scenario.run()), killServer()]);
      assert.deepEqual(
        scenarios.flatMap(({ violations }) => violations),
        [],
      );
      for (const outcome of outcomes) if (outcome.status === "rejected") throw outcome.reason;
    }
    t.diagnostic(`seeds ${first} to ${first + seeds - 1}: ${JSON.stringify(counts)}`);
    for (const [name, count] of Object.entries(counts)) assert(count > 0, `the seeds produced no ${name}`);
  });
});
