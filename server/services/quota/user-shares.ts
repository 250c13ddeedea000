// Divides a member's connections and memory among its users, so that none can take all of any resource.
//
// Every connection has an account, which charges what the connection holds to its owner:
// - A user, once a certificate or a token has identified it. A user may hold a quarter of each resource, and is rejected
//   beyond that. Users with the root role have no limit. While there is only one other user, it may hold seven eighths.
// - Nobody, until then, and again once its user's password has changed. These connections share a sixteenth of each
//   resource, and may be more numerous while the member is less than half full. A new one may be root's, so it is never
//   rejected: an old one is closed instead.
// - Everybody, while auth is disabled. There is no limit. Everybody is also charged for the memory of a connection on which
//   several users make calls, such as a proxy's, so that its owner is not rejected and blamed for what the others hold.

import { EvictionQueue } from "../../../lib/collections/eviction-queue.ts";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import type { Metrics } from "../../../lib/metrics.ts";
import type { Share, WaitableShare } from "../../../lib/share.ts";
import type { Clock, Timer } from "../../../lib/time/clock.ts";
import { repeat } from "../../../lib/time/timers.ts";
import type { AuthStore } from "../../core/state/auth/auth-store.ts";
import { nameOfText, textOfName } from "../../core/state/auth/user-role-codec.ts";
import type {
  AccountedConnection,
  ConnectionAccount,
  ConnectionAccounts,
  EvictableConnections,
  SharedResource,
} from "../../transport/connection-account.ts";
import { type LendableAmounts, type ShareLimits, type UsageShare, UserUsage } from "./user-usage.ts";

export interface UserSharesOptions {
  readonly auth: Pick<AuthStore, "isEnabled" | "revision" | "permissionsOf" | "hasSeveralTenants">;
  readonly limits: ShareLimits;
  /** Returns what can be borrowed beyond a limit, so that `keptFraction` of each resource stays free. */
  readonly lendable: (keptFraction: number) => LendableAmounts;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  readonly metrics: Metrics;
}

const fractions = {
  user: 1 / 4,
  /** For the only user without the root role. The rest is for root and for connections that have not logged in yet. */
  onlyUser: 7 / 8,
  unauthenticated: 1 / 16,
  /** Below this part of the connections, none is closed for lack of a user: its client may be idle or logging in. */
  crowded: 1 / 2,
  /** Users without the root role are rejected when all users hold this part of the connections. The rest is for root. */
  allUsers: 15 / 16,
} as const;

const tickMs = 1000;
/** How long a rejected connection, or one of a deleted user, stays open so that its client learns the reason. */
const closeDelayMs = 2000;
/** A share counts as exhausted for this long after a rejection. */
const exhaustedMs = 60_000;

export class UserShares implements ConnectionAccounts {
  readonly unauthenticated: EvictableConnections;
  readonly everybody: UserUsage;
  readonly #options: UserSharesOptions;
  readonly #nobody: UserUsage;
  readonly #users = new Map<string, UserUsage>();
  readonly #accounts = new Set<Account>();
  /** The open accounts that nobody owns. */
  readonly #evictable = new EvictionQueue<Account>();
  /** The accounts to close, with the time at which to do so. */
  readonly #closing = new Map<Account, number>();
  readonly #timer: Timer;
  #seenAuthState = "";

  constructor(options: UserSharesOptions) {
    this.#options = { ...options, logger: options.logger.child("services/quota") };
    this.everybody = this.#createUsage("", undefined);
    this.#nobody = this.#createUsage("", fractions.unauthenticated, {
      // The first requests on a connection arrive before their token is read. Their sender may also hold its own share.
      ...options.lendable(2 * fractions.user),
      connections: () => options.limits.connections(fractions.crowded) - this.#accounts.size,
    });
    const evictable = this.#evictable;
    this.unauthenticated = {
      get size() {
        return evictable.size;
      },
      evict: () => this.#evict(evictable.shiftPreferring(isIdle), "connections"),
    };
    this.#timer = repeat(options.clock, tickMs, () => this.#tick());
  }

  open(connection: AccountedConnection): Account {
    const account = new Account(connection, this, this.everybody);
    account.shareOf("connections").take(1);
    this.#accounts.add(account);
    this.#assign(account);
    if (account.owner === this.#nobody) this.#limitUnauthenticated();
    return account;
  }

  #limitUnauthenticated(): void {
    const { connections } = this.#nobody.shares;
    if (connections.used <= connections.limit) return;
    // A connection that is about to be closed anyway goes first, however much room there is.
    const [closing] = this.#closing.keys();
    if (closing !== undefined) this.#evict(closing, "connections");
    else if (!connections.fits(0, false)) this.unauthenticated.evict();
  }

  /** Gives an account that has no user to the user of its certificate, or else to its latest caller, if they exist. */
  #assign(account: Account): void {
    const { isEnabled } = this.#options.auth;
    this.#move(account, isEnabled ? this.#nobody : this.everybody);
    const { commonName } = account.connection;
    if (isEnabled && commonName) this.identify(account, nameOfText(commonName));
    const { latestCaller } = account;
    if (latestCaller !== undefined && account.latestPasswordHash === this.passwordHashOf(latestCaller))
      account.identify(latestCaller);
  }

  /** See {@link ConnectionAccount.identify}. A name that is not a user's, such as a deleted user's, identifies nobody. */
  identify(account: Account, name: string): void {
    const user = this.#accounts.has(account) ? this.usageOf(name) : undefined;
    if (user === undefined) return;
    const { connections } = user.shares;
    const ownedCount = this.#accounts.size - this.#evictable.size;
    const isReserved = ownedCount >= this.#options.limits.connections(fractions.allUsers);
    if (user.fraction === undefined || (!isReserved && connections.fits(1, false))) {
      account.rejection = undefined;
      this.#closing.delete(account);
      this.#move(account, user);
      return;
    }
    if (account.rejection !== undefined) return;
    const cause = connections.fits(1, false)
      ? "the member's remaining connections are reserved for root"
      : `user ${JSON.stringify(textOfName(name))} is limited to ${connections.limit} connections per member`;
    account.rejection = `quorate: too many connections: ${cause}`;
    this.#onRejected(user, "connections");
    this.#closeSoon(account);
  }

  /** Returns undefined if auth is disabled or there is no such user. */
  usageOf(name: string): UserUsage | undefined {
    const { auth } = this.#options;
    const permissions = auth.isEnabled ? auth.permissionsOf(name) : undefined;
    if (permissions === undefined) return undefined;
    const usage = this.#users.get(name) ?? this.#createUsage(name, undefined, this.#options.lendable(fractions.user));
    const fraction = auth.hasSeveralTenants ? fractions.user : fractions.onlyUser;
    usage.fraction = permissions.isRoot ? undefined : fraction;
    this.#users.set(name, usage);
    return usage;
  }

  passwordHashOf(name: string): string | undefined {
    return this.#options.auth.permissionsOf(name)?.user.passwordHash;
  }

  /** Decides whether a connection may take more than fits in its share, and makes room for one that has no user yet. */
  admit(account: Account, resource: SharedResource, amount: number, isSmall: boolean): boolean {
    const share = account.chargedShareOf(resource);
    if (account.owner !== this.#nobody) return share.admit(amount, isSmall);
    let largest: Account | undefined;
    let largestAmount = isSmall ? 0 : account.usedOf(resource) + amount;
    for (const other of this.#evictable) {
      if (other === account || other.usedOf(resource) <= largestAmount) continue;
      largest = other;
      largestAmount = other.usedOf(resource);
    }
    return this.#evict(largest, resource) || share.admit(amount, isSmall);
  }

  onClosed(account: Account): void {
    if (!this.#accounts.delete(account)) return;
    this.#evictable.delete(account.connection.address, account);
    this.#closing.delete(account);
    account.shareOf("connections").release(1);
  }

  /** Returns the users that hold anything or were recently rejected. Connections without a user have an empty name. */
  list(): UserUsage[] {
    return [this.everybody, this.#nobody, ...this.#users.values()].filter((usage) => this.#isActive(usage));
  }

  /** Returns the part of a share that is in use, or 1 if its limit has recently caused a rejection. */
  saturationOf(share: UsageShare): number {
    return this.#options.clock.nowMs() - share.rejectedAtMs < exhaustedMs ? 1 : share.saturation;
  }

  close(): void {
    this.#timer.cancel();
  }

  #createUsage(name: string, fraction: number | undefined, lendable: LendableAmounts = {}): UserUsage {
    const { limits } = this.#options;
    return new UserUsage(name, fraction, limits, lendable, (user, resource) => this.#onRejected(user, resource));
  }

  #isActive(usage: UserUsage): boolean {
    return usage.entries().some(([, share]) => share.used > 0 || this.saturationOf(share) > 0);
  }

  #move(account: Account, owner: UserUsage): void {
    account.moveTo(owner);
    if (owner === this.#nobody) this.#evictable.add(account.connection.address, account);
    else this.#evictable.delete(account.connection.address, account);
  }

  #closeSoon(account: Account): void {
    if (!this.#closing.has(account)) this.#closing.set(account, this.#options.clock.nowMs() + closeDelayMs);
  }

  #evict(account: Account | undefined, resource: SharedResource): boolean {
    if (account === undefined) return false;
    this.onClosed(account);
    // The connection releases its memory later. Until then, that must not cause further evictions.
    account.moveTo(this.everybody);
    account.connection.destroy();
    // The rejection of its user has already been reported.
    if (account.rejection !== undefined) return true;
    const { address, commonName } = account.connection;
    this.#count(this.#nobody, resource);
    this.#options.logger.log("warn", "closed an unauthenticated connection to make room for another", {
      address,
      "common-name": commonName,
      reason: `too many ${resource} without a user`,
    });
    return true;
  }

  #onRejected(user: UserUsage, resource: SharedResource): void {
    const { used, limit } = user.shares[resource];
    const name = textOfName(user.name);
    const holder = name === "" ? "unauthenticated connections" : `user ${JSON.stringify(name)}`;
    this.#count(user, resource);
    // The logger samples by `reason`, so one user's rejections do not hide another's.
    const fields = { user: name, resource, used, limit, reason: `${resource} of ${holder}` };
    this.#options.logger.log("warn", "rejected a request: user share exhausted", fields);
  }

  #count(user: UserUsage, resource: SharedResource): void {
    const { clock, metrics } = this.#options;
    user.shares[resource].rejectedAtMs = clock.nowMs();
    metrics.counter("quorate_user_share_rejections_total", { user: textOfName(user.name), resource }).add(1);
  }

  #tick(): void {
    const { auth, clock } = this.#options;
    const authState = `${auth.isEnabled} ${auth.revision}`;
    if (authState !== this.#seenAuthState) this.#onAuthChange();
    this.#seenAuthState = authState;
    const nowMs = clock.nowMs();
    for (const [account, dueMs] of this.#closing) {
      if (dueMs > nowMs) continue;
      this.#closing.delete(account);
      account.connection.drain();
    }
    for (const [name, usage] of this.#users) if (!this.#isActive(usage)) this.#users.delete(name);
  }

  #onAuthChange(): void {
    const { auth, logger } = this.#options;
    if (!auth.isEnabled) this.#closing.clear();
    for (const usage of this.#users.values()) {
      if (this.usageOf(usage.name) !== undefined) continue;
      const connections = usage.shares.connections.used;
      if (auth.isEnabled && connections > 0)
        logger.log("info", "closing the connections of a deleted user", { user: textOfName(usage.name), connections });
      // Doctor must no longer report the user.
      usage.fraction = undefined;
      for (const [, share] of usage.entries()) share.rejectedAtMs = Number.NEGATIVE_INFINITY;
    }
    for (const account of this.#accounts) {
      const { name } = account.owner;
      const exists = name !== "" && this.usageOf(name) !== undefined;
      if (exists && account.provesOwner) continue;
      if (!exists && name !== "" && auth.isEnabled) this.#closeSoon(account);
      if (!auth.isEnabled) account.rejection = undefined;
      this.#assign(account);
    }
  }
}

/** A connection with a call in flight may be logging in. */
const isIdle = (account: Account): boolean => account.usedOf("streams") === 0;

class Account implements ConnectionAccount {
  readonly connection: AccountedConnection;
  readonly users: UserShares;
  owner: UserUsage;
  rejection: string | undefined = undefined;
  /** Takes over the connection of a proxy when its owner is deleted. */
  latestCaller: string | undefined = undefined;
  /** The password hashes that the latest caller and the owner had at their latest calls. */
  latestPasswordHash: string | undefined = undefined;
  #ownerPasswordHash: string | undefined = undefined;
  /** Whether a user other than the owner has made a call. */
  #isMultiplexed = false;
  readonly #shares: { [Resource in SharedResource]?: ConnectionShare } = {};

  constructor(connection: AccountedConnection, users: UserShares, owner: UserUsage) {
    this.connection = connection;
    this.users = users;
    this.owner = owner;
  }

  get tenant(): UserUsage | undefined {
    return this.owner.fraction === undefined ? undefined : this.owner;
  }

  shareOf(resource: SharedResource): ConnectionShare {
    return (this.#shares[resource] ??= new ConnectionShare(this, resource));
  }

  shareOfCaller(user: string | undefined, resource: SharedResource): Share {
    const usage = user === undefined ? undefined : this.users.usageOf(user);
    return (usage ?? this.owner).shares[resource];
  }

  identify(user: string): void {
    this.latestCaller = user;
    this.latestPasswordHash = this.users.passwordHashOf(user);
    if (this.owner.name === "") this.users.identify(this, user);
    else if (user !== this.owner.name && !this.#isMultiplexed && this.users.usageOf(user) !== undefined) {
      this.#isMultiplexed = true;
      this.#moveCharges();
    }
    if (user === this.owner.name) this.#ownerPasswordHash = this.latestPasswordHash;
  }

  /** Whether the credentials that identified the owner are still valid. A leaked password must not keep its user's share. */
  get provesOwner(): boolean {
    const { name } = this.owner;
    const { commonName } = this.connection;
    if (commonName !== undefined && nameOfText(commonName) === name) return true;
    return this.#ownerPasswordHash === this.users.passwordHashOf(name);
  }

  /** Returns the share that is charged for what the connection holds. */
  chargedShareOf(resource: SharedResource): UsageShare {
    const usage = this.#isMultiplexed && resource !== "connections" ? this.users.everybody : this.owner;
    return usage.shares[resource];
  }

  onClosed(): void {
    this.users.onClosed(this);
  }

  usedOf(resource: SharedResource): number {
    return this.#shares[resource]?.used ?? 0;
  }

  moveTo(owner: UserUsage): void {
    if (owner === this.owner) return;
    this.owner = owner;
    this.#isMultiplexed = false;
    this.#moveCharges();
  }

  #moveCharges(): void {
    for (const share of Object.values(this.#shares)) share.onOwnerChanged();
  }
}

/** What one connection holds of its owner's share. */
class ConnectionShare implements WaitableShare {
  used = 0;
  readonly #account: Account;
  readonly #resource: SharedResource;
  #owners: UsageShare;

  constructor(account: Account, resource: SharedResource) {
    this.#account = account;
    this.#resource = resource;
    this.#owners = account.chargedShareOf(resource);
  }

  get isFull(): boolean {
    return this.#owners.isFull;
  }

  get isUnderPressure(): boolean {
    return this.#owners.isUnderPressure;
  }

  get isAwaited(): boolean {
    return this.#owners.isAwaited;
  }

  admit(amount: number, isSmall: boolean): boolean {
    if (this.#owners.fits(amount, false)) return true;
    return this.#account.users.admit(this.#account, this.#resource, amount, isSmall);
  }

  take(amount: number): void {
    this.used += amount;
    this.#owners.take(amount);
  }

  release(amount: number): void {
    this.used -= amount;
    this.#owners.release(amount);
  }

  onPressureRelieved(callback: () => void): void {
    this.#owners.onPressureRelieved(callback);
  }

  onOwnerChanged(): void {
    const previous = this.#owners;
    this.#owners = this.#account.chargedShareOf(this.#resource);
    this.#owners.take(this.used);
    previous.release(this.used);
  }
}
