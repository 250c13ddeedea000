// What a row of `features` is, and the tools that it measures with.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Etcd3 } from "etcd3";
import type { Client } from "../../../sdk/index.ts";
import { timeOnce } from "../lib/repeat.ts";
import { median } from "../lib/statistics.ts";
import type { PackagedClient } from "../systems/packaged-client.ts";
import type { Access } from "../systems/system.ts";

/** Checks its result, and returns a time: in milliseconds, unless the row's title has another unit. */
export type Measure = (bench: Bench, size: number) => Promise<number>;

/** Creates the data of a row, and returns its name. */
export type Prepare = (bench: Bench, size: number) => Promise<string>;

export interface Row {
  readonly name: string;
  /** `N` stands for the size. */
  readonly title: string;
  readonly sizes: readonly [usual: number, large: number];
  readonly on: { readonly quorate: Measure } & { readonly [Kind in Access["kind"]]?: Measure };
}

/** Returns a row whose large size is ten times the usual one. A bare function measures only Quorate. */
export function row(name: string, title: string, usual: number, on: Measure | Row["on"]): Row {
  return { name, title, sizes: [usual, 10 * usual], on: typeof on === "function" ? { quorate: on } : on };
}

/** For interfaces that the peer shares. */
export const withEtcd = (measure: Measure): Row["on"] => ({ quorate: measure, etcd: measure });
export const withConsul = (measure: Measure): Row["on"] => ({ quorate: measure, consul: measure });

const slowMs = 500;
const sampleForMs = 100;

/** Returns the median time of `work`, which gets a new number each time. The first call warms up, unless it is slow. */
export async function timeOf(work: (round: number) => Promise<unknown>): Promise<number> {
  const firstMs = await timeOnce(() => work(1));
  if (firstMs > slowMs) return firstMs;
  const samples: number[] = [];
  for (const endMs = performance.now() + sampleForMs; performance.now() < endMs;)
    samples.push(await timeOnce(() => work(samples.length + 2)));
  return median(samples);
}

/** The connections and data of one pass over a group of rows. Disposal leaves the store empty. */
export class Bench implements AsyncDisposable {
  readonly access: Access;
  readonly sdk: PackagedClient;
  readonly workDir = mkdtempSync(join(tmpdir(), "quorate-bench-features-"));
  readonly #cleanups: (() => unknown)[] = [];
  readonly #fixtures = new Map<string, Promise<unknown>>();
  #client: Client | undefined;

  constructor(access: Access, sdk: PackagedClient) {
    this.access = access;
    this.sdk = sdk;
    this.defer(() => rmSync(this.workDir, { recursive: true }));
  }

  async start(): Promise<void> {
    if (this.access.kind !== "quorate" && this.access.kind !== "etcd") return;
    const client = await this.connect();
    this.#client = client;
    this.defer(() => client.kv.delete({ from: "\0" }));
  }

  /** A client of Quorate, or one that prepares data on etcd. */
  get client(): Client {
    return this.#client!;
  }

  /** Connects another client. */
  async connect(): Promise<Client> {
    const client = await this.sdk.connect({ endpoints: this.access.endpoint, requestTimeout: "60s" });
    this.defer(() => client.close());
    return client;
  }

  etcd3(): Promise<Etcd3> {
    return this.fixture("etcd3", async () => {
      const client = new Etcd3({ hosts: this.access.endpoint });
      this.defer(() => client.close());
      return client;
    });
  }

  /** Runs `cleanup` at the end of the pass, in reverse order. */
  defer(cleanup: () => unknown): void {
    this.#cleanups.push(cleanup);
  }

  /** Creates something that several rows use, once. */
  fixture<T>(name: string, create: (name: string) => Promise<T>): Promise<T> {
    if (!this.#fixtures.has(name)) this.#fixtures.set(name, create(name));
    return this.#fixtures.get(name) as Promise<T>;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const cleanup of this.#cleanups.reverse()) await cleanup();
  }
}

/** Returns a name that no other pass or process uses. */
export const uniqueName = (kind: string): string => `${kind}-${crypto.randomUUID().slice(0, 8)}`;
