// Helpers for the recipe tests: target servers, proxied clients, event loop stalls and call counting.

import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import { connect as connectTcp } from "node:net";
import { describe } from "node:test";
import type { ShardContext, Shards } from "../../recipes/index.ts";
import type { CallDiagnostics } from "../../sdk/for-recipes.ts";
import type { Client, ClientOptions } from "../../sdk/index.ts";
import { eachTarget as eachServer, type World } from "../sdk/harness.ts";
import { TcpProxy } from "../support/tcp-proxy.ts";

/**
 * Runs `define` once per target server. The targets and their tests run concurrently in one process. Unless `isAlone`
 * is set, a test must not stop the server, block the event loop, compact or replace a shared function, and it must
 * filter warnings and diagnostics channels by its own prefix or endpoint.
 */
export function eachTarget(define: (world: World) => void, { isAlone = false } = {}): void {
  describe("recipes", { concurrency: !isAlone }, () => eachServer(define, { isConcurrent: !isAlone }));
}

/** A client that reaches the server through a proxy of its own. */
export interface ProxiedClient extends AsyncDisposable {
  readonly client: Client;
  readonly proxy: TcpProxy;
}

export async function connectThroughProxy(world: World, options: Partial<ClientOptions> = {}): Promise<ProxiedClient> {
  const proxy = await TcpProxy.start(world.server.endpoint);
  const client = await world.connect({ endpoints: proxy.endpoint, ...options, lazy: true });
  // A short `connectTimeout` is meant for the outage that the test causes, not for this first connection.
  if (!options.lazy) await client.waitForReady({ timeout: "30s" });
  return {
    client,
    proxy,
    async [Symbol.asyncDispose]() {
      proxy.heal();
      await proxy.accept();
      await client.close();
      await proxy.close();
    },
  };
}

/** Blocks the event loop without using CPU. */
export function stall(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

/** Counts the unary calls of this process to one endpoint while `during` runs. */
export async function countCalls(endpoint: string, during: () => Promise<unknown>): Promise<number> {
  let calls = 0;
  const onCall = (message: unknown): void => {
    if ((message as CallDiagnostics).endpoint === endpoint) calls += 1;
  };
  subscribe("quorate:call", onCall);
  try {
    await during();
  } finally {
    unsubscribe("quorate:call", onCall);
  }
  return calls;
}

/** Keys below a prefix, in the order of their creation. */
export async function keysBelow(client: Client, prefix: string): Promise<readonly string[]> {
  const infos = await client.kv.keys({ prefix }, { sort: { by: "createRevision" } });
  return infos.map(({ key }) => key);
}

/** Whether a promise has settled by now. */
export async function isSettled(promise: Promise<unknown>): Promise<boolean> {
  const pending = Symbol("pending");
  // `promise` must take part itself: one that is derived from it would settle a microtask too late.
  return Promise.race([promise, pending]).then(
    (first) => first !== pending,
    () => true,
  );
}

/** Whether nothing listens on a loopback port. */
export const isRefused = (port: number): Promise<boolean> =>
  new Promise((resolve) => {
    const socket = connectTcp(port, "127.0.0.1", () => {
      socket.destroy();
      resolve(false);
    });
    socket.on("error", () => resolve(true));
  });

/** A task that does nothing until it must stop. */
export const untilAborted = async ({ signal }: { readonly signal: AbortSignal }): Promise<unknown> =>
  signal.aborted || once(signal, "abort");

/** The task of a shard that has no state. */
export const serveShard = (shard: ShardContext): Promise<void> => shard.serveUntilAborted();

/** The number of running tasks of each member, separated by commas. */
export const sharesOf = (...members: Pick<Shards, "running">[]): string =>
  String(members.map(({ running }) => running.length));
