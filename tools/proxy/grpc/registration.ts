// Implements `--resolver-prefix`. Each proxy registers under a leased key, in the format of etcd's endpoint manager,
// and MemberList returns the registered proxies. As in etcd, the keys are inside the proxy's namespace, so a client that
// follows the list reaches only proxies that serve the same keys.
import { hostname } from "node:os";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { sleepUnref } from "../../../lib/time/sleep.ts";
import { ClusterDefinition, Member, MemberListResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import type { Client } from "../../../sdk/index.ts";

export const memberListPath = `/${ClusterDefinition.fullName}/MemberList`;

export interface RegistrationOptions {
  readonly client: Client;
  readonly prefix: string;
  readonly ttlSeconds: number;
  /** The advertised client address of this proxy. */
  readonly address: string;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
}

const retryMs = 1_000;

/** Keeps this proxy registered until the signal aborts. */
export async function register(options: RegistrationOptions, signal: AbortSignal): Promise<void> {
  const { client, prefix, ttlSeconds, address, clock, logger } = options;
  const value = JSON.stringify({ Op: 0, Addr: address, Metadata: JSON.stringify({ name: hostname() }) });
  while (!signal.aborted) {
    try {
      await using lease = await client.lease.open({ ttl: `${ttlSeconds}s`, signal });
      await client.kv.put(`${prefix}/${address}`, value, { leaseId: lease.id, signal });
      logger.log("info", "registered session with lease", { addr: address, "lease-ttl": ttlSeconds });
      await new Promise<void>((resolve) => {
        for (const end of [lease.signal, signal]) end.addEventListener("abort", () => resolve(), { once: true });
        if (lease.signal.aborted || signal.aborted) resolve();
      });
    } catch (error) {
      if (signal.aborted) return;
      logger.log("warn", "failed to register the proxy", { addr: address, error: (error as Error).message });
    }
    await sleepUnref(clock, retryMs, signal);
  }
}

/** Returns the registered proxies as members, or only this proxy if none is registered. */
export async function listProxies(client: Client, prefix: string, address: string): Promise<readonly Member[]> {
  const found = prefix === "" ? [] : (await client.kv.list({ prefix: `${prefix}/` })).items.map(({ value }) => value);
  const proxies = found.flatMap((text) => {
    try {
      const { Addr, Metadata } = JSON.parse(text) as { readonly Addr: string; readonly Metadata?: string };
      return memberOf(Addr, (JSON.parse(Metadata ?? "{}") as { readonly name?: string }).name ?? "");
    } catch {
      // Skip a malformed registration.
      return [];
    }
  });
  return proxies.length > 0 ? proxies : [memberOf(address, hostname())];
}

const memberOf = (address: string, name: string): Member => Member.create({ name, clientURLs: [address] });

/** Replaces the members in an encoded MemberList response. */
export function withMembers(answer: Uint8Array, members: readonly Member[]): Uint8Array {
  const { header } = MemberListResponse.decode(answer);
  return MemberListResponse.encode({ header, members: [...members] }).finish();
}
