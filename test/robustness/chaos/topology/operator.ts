// The administrator of a cluster. It connects to each member directly, as root, so that no proxy affects it. It keeps
// changing what the application watches, guards the decoy keys, and reads what is stored at the end.
import { type Client, type ClientOptions, compare, connect, op, QuorateError } from "../../../../sdk/index.ts";
import { sleep, waitFor } from "../../../support/wait.ts";
import { eventsOf, nowMs, type Recorder } from "./history.ts";
import { applicationPrefixes, decoy, layout } from "./layout.ts";

export const applicationUser = { username: "shop", password: "shop-password" } as const;
const rootUser = { username: "root", password: "root-password" } as const;

const publishIntervalMs = 250;
const publishTimeoutMs = 2000;
const deletesPerTxn = 100;
const longTimeout = { timeout: "60s" } as const;
/** Holds the version with leading zeros, because transactions compare values as strings. */
const orderKey = "shop/operator/version";
const lastDecoyKey = "shop/operator/end";

const padded = (version: number): string => String(version).padStart(12, "0");

const putVersion = (prefix: string, version: number) => [
  op.put(prefix + orderKey, padded(version)),
  op.put(prefix + layout.versionKey, String(version)),
  op.put(prefix + layout.beaconKey, JSON.stringify({ Op: 0, Addr: "127.0.0.1:1", Metadata: { version } })),
];

export interface OperatorOptions {
  readonly endpoints: readonly string[];
  /** Verifies the members' certificates with this CA. Without `rootCertFile`, the operator also enables auth. */
  readonly caFile: string | undefined;
  /** The certificate and key of root, for a cluster that has auth enabled. */
  readonly rootCertFile?: string;
  /** The prefix that a proxy adds to the application's keys, or an empty string. It must sort after those keys. */
  readonly namespace: string;
  readonly recorder: Recorder;
}

/** Repeats a write that was not applied. A new cluster on a busy machine can lose its leader before any fault. */
async function retryUnapplied<T>(write: () => Promise<T>): Promise<T> {
  const deadlineMs = nowMs() + 60_000;
  for (;;) {
    try {
      return await write();
    } catch (error) {
      if (!(error instanceof QuorateError && error.retryable) || nowMs() > deadlineMs) throw error;
      await sleep(250);
    }
  }
}

async function enableAuth({ auth }: Client, namespace: string): Promise<void> {
  for (const { username, password } of [rootUser, applicationUser]) {
    await retryUnapplied(() => auth.roles.add(username, longTimeout));
    await retryUnapplied(() => auth.users.add(username, password, longTimeout));
    await retryUnapplied(() => auth.users.grantRole(username, username, longTimeout));
  }
  // The role includes the decoys. Otherwise auth would hide that a client has left its namespace.
  for (const prefix of new Set(applicationPrefixes.flatMap((prefix) => [prefix, namespace + prefix])))
    await retryUnapplied(() =>
      auth.roles.grantPermission(applicationUser.username, "readwrite", { prefix }, longTimeout),
    );
  await retryUnapplied(() => auth.enable(longTimeout));
}

export class Operator implements AsyncDisposable {
  readonly #clients: readonly Client[];
  readonly #client: Client;
  readonly #namespace: string;
  readonly #recorder: Recorder;
  readonly #seenBySweep = new Map<string, ReadonlySet<string>>();
  #version = 0;
  #timer: NodeJS.Timeout | undefined;
  #decoyGuard = Promise.resolve();

  private constructor(clients: readonly Client[], { namespace, recorder }: OperatorOptions) {
    this.#clients = clients;
    this.#client = clients[0]!;
    this.#namespace = namespace;
    this.#recorder = recorder;
  }

  /** Prepares a new cluster for the application. */
  static async start(options: OperatorOptions): Promise<Operator> {
    const { endpoints, caFile, rootCertFile, namespace } = options;
    let common: Partial<ClientOptions> = { followMembership: false, lazy: true };
    if (rootCertFile !== undefined) {
      common = { ...common, tls: { caFile, certFile: rootCertFile, keyFile: rootCertFile } };
    } else if (caFile !== undefined) {
      await using anonymous = await connect({ ...common, endpoints, tls: { caFile } });
      await enableAuth(anonymous, namespace);
      common = { ...common, tls: { caFile }, credentials: rootUser };
    }
    const clients = await Promise.all(endpoints.map((endpoint) => connect({ ...common, endpoints: endpoint })));
    const operator = new Operator(clients, options);
    await operator.#writeInitialKeys();
    return operator;
  }

  async #writeInitialKeys(): Promise<void> {
    await this.#writeEnvironment(this.#namespace, "test", 0);
    if (this.#namespace === "") return;
    const revision = await this.#writeEnvironment("", decoy.environment, decoy.version);
    this.#decoyGuard = this.#guardDecoys(revision + 1n);
  }

  async #writeEnvironment(prefix: string, environment: string, version: number): Promise<bigint> {
    const puts = [op.put(prefix + layout.environmentKey, environment), ...putVersion(prefix, version)];
    const txn = this.#client.txn().then(...puts);
    return (await retryUnapplied(() => txn.commit(longTimeout))).revision;
  }

  /** Records every change outside the namespace, until {@link audit} writes the last decoy. */
  async #guardDecoys(startRevision: bigint): Promise<void> {
    const outside = { from: "\0", to: this.#namespace };
    for await (const { events } of this.#client.watch(outside, { startRevision })) {
      for (const { type, key } of events) {
        if (key === lastDecoyKey) return;
        this.#recorder.record({ kind: "foreignAccess", access: `${type} ${key}` });
      }
    }
  }

  /** Publishes new versions of the configuration and the beacon until {@link pause}. */
  resume(): void {
    this.#timer ??= setInterval(() => void this.#publish(), publishIntervalMs);
  }

  pause(): void {
    clearInterval(this.#timer);
    this.#timer = undefined;
  }

  /** Uses each member in turn, so that versions keep coming while one of them has failed. */
  async #publish(): Promise<void> {
    const version = ++this.#version;
    const client = this.#clients[version % this.#clients.length]!;
    const startMs = nowMs();
    try {
      // A delayed request must not replace a later version.
      const { succeeded } = await client
        .txn()
        .if(compare(this.#namespace + orderKey).value("<", padded(version)))
        .then(...putVersion(this.#namespace, version))
        .commit({ timeout: publishTimeoutMs });
      if (!succeeded) return;
      for (const view of ["configuration", "resolver"] as const)
        this.#recorder.record({ kind: "published", view, version, startMs });
    } catch (error) {
      // Requests to a failed member are expected to fail. If all did, the views would never count as recovered.
      if (!(error instanceof QuorateError)) throw error;
    }
  }

  async #idsUnder(relativePrefix: string): Promise<string[]> {
    const prefix = this.#namespace + relativePrefix;
    const ids: string[] = [];
    for await (const { key } of this.#client.kv.scan({ prefix }, longTimeout)) ids.push(key.slice(prefix.length));
    return ids;
  }

  /**
   * Records and deletes the writes and results that the previous call has seen and that are still stored. The live data
   * of a long run then has a constant size, and each key has survived the faults between two calls.
   */
  async sweep(): Promise<void> {
    const writes = await this.#sweepUnder(layout.writes);
    const jobs = await this.#sweepUnder(layout.results);
    this.#recorder.record({ kind: "stored", writes, jobs });
  }

  async #sweepUnder(relativePrefix: string): Promise<string[]> {
    const ids = await this.#idsUnder(relativePrefix);
    const seenBefore = this.#seenBySweep.get(relativePrefix);
    this.#seenBySweep.set(relativePrefix, new Set(ids));
    const old = ids.filter((id) => seenBefore?.has(id));
    for (let at = 0; at < old.length; at += deletesPerTxn) {
      const deletes = old.slice(at, at + deletesPerTxn).map((id) => op.delete(this.#namespace + relativePrefix + id));
      const txn = this.#client.txn().then(...deletes);
      await retryUnapplied(() => txn.commit(longTimeout));
    }
    return old;
  }

  /** Records what is stored. The application must be paused; its consumers get 30 s to finish the remaining jobs. */
  async audit(): Promise<void> {
    const swept = new Set(eventsOf(this.#recorder, "stored").flatMap(({ jobs }) => jobs));
    const enqueued = eventsOf(this.#recorder, "enqueued").filter(({ id }) => !swept.has(id));
    const deadlineMs = nowMs() + 30_000;
    let jobs = new Set<string>();
    const hasEnded = async (): Promise<boolean> => {
      jobs = new Set(await this.#idsUnder(layout.results));
      return enqueued.every(({ id }) => jobs.has(id)) || nowMs() > deadlineMs;
    };
    await waitFor("the queue is drained", hasEnded, Number.POSITIVE_INFINITY, 250);
    this.#recorder.record({ kind: "stored", writes: await this.#idsUnder(layout.writes), jobs: [...jobs] });
    if (this.#namespace === "") return;
    await retryUnapplied(() => this.#client.kv.put(lastDecoyKey, "", longTimeout));
    await this.#decoyGuard;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.pause();
    await Promise.all(this.#clients.map((client) => client.close()));
  }
}
