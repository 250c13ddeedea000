// Writes the revocations that revocation.ts reads. Every write is conditional, so none can undo a concurrent one.

import { firstIssuedMsOf } from "../../proto/renewable-certificate.ts";
import { ReplicaError } from "../core/replica/errors.ts";
import type { Replica } from "../core/replica/replica.ts";
import type { Principal } from "../core/state/auth/auth-command.ts";
import { nameOfText } from "../core/state/auth/user-role-codec.ts";
import { listCertificates } from "./client-certificates.ts";
import {
  type Credential,
  horizonMsOf,
  horizonSetting,
  immediately,
  type KeyRevocation,
  keyPrefix,
  minIssuedMsOf,
  parseSetting,
  revokedFromMs,
  type UserRevocations,
  type UserRule,
  userPrefix,
} from "./revocation.ts";
import { propose } from "./token-store.ts";

/** With the certificate records, these leave room for other cluster settings. */
const defaultLimits = { maxKeys: 1000, maxUsers: 4000 };
const maxRulesPerUser = 16;
/** The revocation of a key is kept this long after its last certificate has expired, in case clocks differ. */
const expiredRetentionMs = 7 * 24 * 3600_000;
/** Attempts to change a setting that other members change at the same time. */
const maxAttempts = 32;

/** A revocation cannot be stored. The message is the cause and the remedy. */
export class RevocationError extends Error {
  override readonly name = "RevocationError";
}

/** Acts for one request. Its methods throw ReplicaError, StateError and RevocationError. */
export class RevocationStore {
  readonly #replica: Replica;
  readonly #principal: Principal;
  readonly #nowMs: number;
  readonly #limits: typeof defaultLimits;

  constructor(replica: Replica, principal: Principal, nowMs: number, limits = defaultLimits) {
    this.#replica = replica;
    this.#principal = principal;
    this.#nowMs = Math.floor(nowMs);
    this.#limits = limits;
  }

  /** Revokes the certificates with a key. An earlier revocation of it is never postponed. */
  async revokeKey(keyId: string, { effectiveMs, expiresMs }: KeyRevocation): Promise<void> {
    if (this.#replica.machine.settings.get(keyPrefix + keyId) === undefined) await this.#makeRoomForKey();
    await this.#update<KeyRevocation>(keyPrefix + keyId, (earlier) => ({
      effectiveMs: Math.min(effectiveMs, earlier?.effectiveMs ?? effectiveMs),
      expiresMs: Math.max(expiresMs, earlier?.expiresMs ?? expiresMs),
    }));
  }

  /** Revokes all certificates that a user has so far, except `kept`. */
  async revokeUser(user: string, effectiveMs: number, kept?: Credential): Promise<void> {
    await this.#addRule(user, effectiveMs, kept);
  }

  /** Call it before a user is deleted, so that its certificates stay invalid if the name is used again. */
  async beforeUserDelete(user: string): Promise<void> {
    await this.#addRule(user, immediately);
  }

  /** Call it before a user is added. It keeps the certificates of an earlier user of that name revoked. */
  async beforeUserAdd(user: string): Promise<void> {
    const { settings } = this.#replica.machine;
    // Earlier builds deleted a user without a rule. Their certificates have no issue time, so any rule covers them.
    const hasUntimed = listCertificates(settings).some(
      (record) => record.user === user && firstIssuedMsOf(record.serialNumber) === 0,
    );
    if (minIssuedMsOf(settings, user) === 0 && !hasUntimed) return;
    // Existing rules are written too, so that a concurrent attempt to drop them fails.
    await this.#updateRules(
      user,
      (rules) => rules ?? [{ issuedBeforeMs: Math.max(1, horizonMsOf(settings)), effectiveMs: immediately }],
    );
  }

  async #addRule(user: string, effectiveMs: number, kept?: Credential): Promise<void> {
    const { settings } = this.#replica.machine;
    await this.#updateRules(user, (rules = []) => {
      // The new rule may replace earlier ones, so it must not exempt a key that they revoke.
      if (Number.isFinite(revokedFromMs(settings, kept)))
        throw new RevocationError("the certificate to keep is already revoked; issue a new one");
      // The clock of an issuer may have been ahead of this member's.
      const issueTimes = listCertificates(settings)
        .filter((record) => record.user === user)
        .map(({ serialNumber }) => firstIssuedMsOf(serialNumber));
      const issuedBeforeMs = Math.max(this.#nowMs, minIssuedMsOf(settings, user), ...issueTimes) + 1;
      return withRule(rules, { issuedBeforeMs, keptKeyId: kept?.keyId, effectiveMs }, this.#nowMs);
    });
  }

  async #updateRules(
    user: string,
    change: (rules: readonly UserRule[] | undefined) => readonly UserRule[],
  ): Promise<void> {
    if (this.#replica.machine.settings.get(userPrefix + user) === undefined) await this.#makeRoomForUser();
    await this.#update<UserRevocations>(userPrefix + user, (earlier) => ({
      rules: change(earlier?.rules),
      updatedMs: Math.max(this.#nowMs, (earlier?.updatedMs ?? 0) + 1),
    }));
  }

  async #makeRoomForKey(): Promise<void> {
    const stored = this.#replica.machine.settings.list(keyPrefix);
    if (stored.length < this.#limits.maxKeys) return;
    const expired = stored.find(
      ([, text]) => parseSetting<KeyRevocation>(text)!.expiresMs + expiredRetentionMs < this.#nowMs,
    );
    if (expired === undefined) {
      throw new RevocationError(`${stored.length} unexpired certificates are revoked; revoke by user instead`);
    }
    await this.#replace(expired[0], expired[1], undefined);
  }

  /** Replaces the rules of the user that was deleted first with a later horizon, which revokes at least as much. */
  async #makeRoomForUser(): Promise<void> {
    const { settings, auth } = this.#replica.machine;
    const stored = settings.list(userPrefix);
    if (stored.length < this.#limits.maxUsers) return;
    const [oldest] = stored
      .filter(([name]) => auth.user(nameOfText(name.slice(userPrefix.length))) === undefined)
      .map(([name, text]) => ({ name, text, ...parseSetting<UserRevocations>(text)! }))
      .sort((a, b) => a.updatedMs - b.updatedMs);
    if (oldest === undefined) {
      throw new RevocationError(`${stored.length} users have revoked certificates; delete one of them first`);
    }
    const issuedBeforeMs = Math.max(...oldest.rules.map((rule) => rule.issuedBeforeMs));
    await this.#update<number>(horizonSetting, (horizonMs = 0) => Math.max(horizonMs, issuedBeforeMs));
    await this.#replace(oldest.name, oldest.text, undefined);
  }

  async #update<Value>(name: string, change: (earlier: Value | undefined) => Value): Promise<void> {
    for (let attempt = 0; attempt < maxAttempts; attempt++) {
      const text = this.#replica.machine.settings.get(name);
      if (await this.#replace(name, text, JSON.stringify(change(parseSetting<Value>(text))))) return;
    }
    throw new ReplicaError("too-many-requests");
  }

  #replace(name: string, expected: string | undefined, value: string | undefined): Promise<boolean> {
    return propose(this.#replica, { kind: "setting", name, value, expected: { value: expected } }, this.#principal);
  }
}

/** Appends a rule, and drops the rules that it makes redundant. */
function withRule(rules: readonly UserRule[], rule: UserRule, nowMs: number): readonly UserRule[] {
  const sooner = rules.filter(({ effectiveMs }) => effectiveMs < rule.effectiveMs);
  const inEffect = sooner.findLast(({ effectiveMs }) => effectiveMs <= nowMs);
  const pending = sooner.filter(({ effectiveMs }) => effectiveMs > nowMs);
  if (pending.length >= maxRulesPerUser) {
    throw new RevocationError(`the user has ${pending.length} pending revocations; use a shorter overlap`);
  }
  return [...(inEffect === undefined ? [] : [{ ...inEffect, effectiveMs: immediately }]), ...pending, rule];
}
