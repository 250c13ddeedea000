// Reads the member list in the background, and gives the pool those advertised URLs that are safe to try. The calls bypass
// the invoker, so that their failures cause no failover, use no retry budget and do not keep the process alive.
//
// A proxy with a namespace may return the list of the members behind it, although they serve other keys. The list is
// therefore used only if there is evidence that the configured endpoints serve the same keys as the members.

import { dialsOwnMachine } from "../../lib/net/loopback.ts";
import type { Timer } from "../../lib/time/clock.ts";
import type { MemberListResponse } from "../../proto/gen/etcdserverpb/rpc.ts";
import { type Address, parseAddress } from "../connection/address.ts";
import type { Connection } from "../connection/connection.ts";
import type { Endpoint } from "../connection/endpoint.ts";
import { CallFailure } from "../connection/grpc-status.ts";
import { InvalidArgumentError } from "../errors.ts";
import { runDetached } from "../internal/async-context.ts";
import type { FallbackFile } from "./fallback-file.ts";
import { clusterMethods } from "./methods.ts";
import { isTokenRejected } from "./server-errors.ts";
import type { UnaryInvoker } from "./unary-invoker.ts";

/**
 * The longest time between two reads. A voter is removed only while a majority of the others has been connected for 5 s,
 * so a client sees a new member before the last old one leaves.
 */
const intervalMs = 5000;
/** The first read on a connection waits this long, so that a short-lived client makes none. */
const firstDelayMs = 1000;
const maxUrls = 32;

const isOnOwnMachine = ({ target }: Address): boolean => "host" in target && dialsOwnMachine(target.host);

const portOf = ({ target }: Address): number | undefined => ("port" in target ? target.port : undefined);

const withoutLocalhost = ({ url }: Address): string => url.replace("//localhost:", "//127.0.0.1:");

/** Omits invalid URLs, and Unix sockets, whose paths are meaningful only on the member's host. */
function tcpAddresses(urls: readonly string[]): readonly Address[] {
  return urls.flatMap((url) => {
    try {
      const address = parseAddress(url);
      return "host" in address.target ? [address] : [];
    } catch (error) {
      if (error instanceof InvalidArgumentError) return [];
      throw error;
    }
  });
}

export class Membership {
  readonly #invoker: UnaryInvoker;
  readonly #timeoutMs: number;
  readonly #file: FallbackFile | undefined;
  #timer: Timer | undefined;
  /** The configured endpoints whose address a member has advertised as its own. */
  readonly #advertised = new WeakSet<Endpoint>();
  /** Whether the members' loopback addresses are known to be those of this host. */
  #sharesLoopback = false;
  /** The last request that failed authentication. Repeating it would only fill the member's audit log. */
  #rejected: { readonly connection: Connection; readonly token: string | undefined } | undefined;

  constructor(invoker: UnaryInvoker, timeoutMs: number, file: FallbackFile | undefined) {
    this.#file = file;
    this.#invoker = invoker;
    this.#timeoutMs = timeoutMs;
  }

  /** Reads the list periodically until {@link stop}. */
  start(delayMs = firstDelayMs): void {
    const { clock, random, pool } = this.#invoker;
    this.stop();
    this.#timer = clock.setTimer(delayMs * (1 - random.next() / 5), async () => {
      const timer = this.#timer;
      const connection = pool.connected?.connection;
      const list = connection && (await runDetached(() => this.#read(connection, false)));
      if (this.#timer !== timer) return;
      this.start(intervalMs);
      if (list === undefined) return;
      this.adopt(list);
      await this.#file?.save();
    });
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** Whether the member is a voter with a quorum, because only such a member completes a linearizable read. */
  async hasQuorum(connection: Connection): Promise<boolean> {
    return (await this.#read(connection, true)) !== undefined;
  }

  /** Returns `undefined` if the request fails or another cluster responds. Never starts the client's first login. */
  async #read(connection: Connection, linearizable: boolean): Promise<MemberListResponse | undefined> {
    const invoker = this.#invoker;
    const { token, metadata } = invoker.knownMetadata();
    if (token === undefined && invoker.canRenewToken) return undefined;
    if (this.#rejected?.connection === connection && this.#rejected.token === token) return undefined;
    const { path, request, response } = clusterMethods.memberList;
    const message = request.encode({ linearizable }).finish();
    const options = { metadata: { ...metadata, ...this.#file?.metadata }, timeoutMs: this.#timeoutMs };
    try {
      const list = response.decode(await connection.unary(path, message, options));
      return list.header?.clusterId === invoker.guard.clusterId ? list : undefined;
    } catch (error) {
      if (error instanceof CallFailure && isTokenRejected(error)) {
        await invoker.renewToken(token);
        // A login can fail during an outage. It is tried again after the next rejection.
        if (!token || !invoker.canRenewToken) this.#rejected = { connection, token };
      }
      return undefined;
    }
  }

  /** Whether the member that advertises `address` is known to serve the same keys as the configured endpoints. */
  #servesSameKeys(address: Address): boolean {
    const { pool, guard } = this.#invoker;
    // A fallback has passed this check. A clone may begin on one, and never reach its configured endpoints.
    if (pool.isOnFallback) return true;
    // No proxy with a namespace forwards the request for the lineage. The handshake repeats this check on the fallback.
    if (guard.lineageId !== undefined) return pool.endpoints.some(({ hasLineage }) => hasLineage);
    // etcd's proxy imitates a member, so an endpoint must be a member's own address. A loopback address is evidence only
    // about this host: a proxy may listen on the port that a member advertises for its own host.
    return pool.endpoints.some(
      (endpoint) => this.#advertised.has(endpoint) && (isOnOwnMachine(address) || !isOnOwnMachine(endpoint.address)),
    );
  }

  /** Replaces the pool's fallbacks with those client URLs in `list` that are safe to use. */
  adopt({ header, members }: MemberListResponse): void {
    const { pool, guard } = this.#invoker;
    // Without a cluster ID, no fallback could be told from a stranger.
    if (guard.clusterId === undefined) return;
    // Through a tunnel or a port mapping, a member's `localhost` is not ours, and another server there may even have the
    // same cluster ID. A member that is reached at the loopback port that it advertises is on this host.
    const reached = pool.connected?.address;
    const own = tcpAddresses(members.find(({ ID }) => ID === header?.memberId)?.clientURLs ?? []);
    if (reached !== undefined && isOnOwnMachine(reached))
      this.#sharesLoopback ||= own.some((address) => isOnOwnMachine(address) && portOf(address) === portOf(reached));
    for (const endpoint of pool.endpoints)
      if (own.map(withoutLocalhost).includes(withoutLocalhost(endpoint.address))) this.#advertised.add(endpoint);
    const allowsPlaintext = pool.endpoints.every(({ address }) => address.url.startsWith("http:"));
    const isSafe = (address: Address): boolean =>
      (address.isTls || allowsPlaintext) && (this.#sharesLoopback || !isOnOwnMachine(address));
    const addressesOf = (isLearner: boolean): readonly Address[] =>
      members
        .filter((member) => member.isLearner === isLearner)
        .flatMap(({ clientURLs }) => tcpAddresses(clientURLs))
        .filter((address) => isSafe(address) && this.#servesSameKeys(address));
    // Start at a random voter, so that clients spread over the members. A learner may be a voter when it is needed.
    const voters = addressesOf(false);
    const first = Math.floor(this.#invoker.random.next() * voters.length);
    pool.setAdvertised([...voters.slice(first), ...voters.slice(0, first), ...addressesOf(true)].slice(0, maxUrls));
  }
}
