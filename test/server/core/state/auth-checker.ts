// Model-based test of RBAC with random users, roles and requests. The reference model checks every relevant key
// individually instead of using ranges. Commands are applied by two state machines, one synchronous and one with
// minimal steps, and both must reject exactly what the model rejects.
import assert from "node:assert/strict";
import type { SeededRandom } from "../../../../lib/seeded-random.ts";
import { systemUser } from "../../../../server/core/state/auth/auth-command.ts";
import { type AccessRequest, allows } from "../../../../server/core/state/auth/authorize.ts";
import type { Permission } from "../../../../server/core/state/auth/user-role-codec.ts";
import type {
  Command,
  Compare,
  Operation,
  PutOperation,
  RangeOperation,
} from "../../../../server/core/state/command.ts";
import { type KeyRange, keyRangeOf, rangeIncludes } from "../../../../server/core/state/key-range.ts";
import { maxLeasesPerDeletion } from "../../../../server/core/state/lease/lease-owners.ts";
import { type ApplyOutcome, endedLeasesOf } from "../../../../server/core/state/outcome.ts";
import { StateMachine } from "../../../../server/core/state/state-machine.ts";
import { BufferedBackend } from "../../../../server/core/storage/buffered-backend.ts";
import { MemoryStore } from "../../../../server/core/storage/memory-store.ts";

const characters = ["\0", "a", "b", "\xff"];
/** Mixes keys that exceed the segment size with short ones. */
const beginnings = ["", "", "", "", "b".repeat(900)];

function textsUpTo(length: number): string[] {
  if (length === 0) return [""];
  const shorter = textsUpTo(length - 1);
  return [...new Set([...shorter, ...shorter.flatMap((text) => characters.map((character) => text + character))])];
}

const bounds = textsUpTo(2);
/**
 * A sufficient set of probe keys: any generated range that contains an ungranted key also contains an ungranted probe
 * key.
 */
const everyKey = [...new Set(beginnings)].flatMap((start) => textsUpTo(3).map((text) => start + text)).filter(Boolean);

const users = ["root", "u0", "u1", "u2"];
const roles = ["r0", "r1", "r2", "r3"];
const leases = [1n, 2n, 3n];

type Access = "read" | "write";

export class AuthChecker {
  readonly #random: SeededRandom;
  readonly #backend = new BufferedBackend(new MemoryStore());
  readonly #machine = new StateMachine(this.#backend);
  readonly #slow = new StateMachine(new BufferedBackend(new MemoryStore()), {
    incrementalDeleteThreshold: 1,
    stepRows: 1,
    turnSteps: 1,
    maxEventsKept: 3,
  });
  readonly #granted = new Map<string, Map<string, Permission>>();
  readonly #rolesOf = new Map<string, Set<string>>();
  readonly #owners = new Map<bigint, string>();
  #index = 0;
  #isDeleting = false;

  constructor(random: SeededRandom) {
    this.#random = random;
    for (const name of users) {
      this.#must({ kind: "user-add", name, passwordHash: "", hasNoPassword: true });
      this.#rolesOf.set(name, new Set());
    }
    for (const name of roles) {
      this.#must({ kind: "role-add", name });
      this.#granted.set(name, new Map());
    }
    this.#must({ kind: "user-grant-role", name: "root", role: "root" });
    this.#must({ kind: "auth-enable" });
    this.#must({ kind: "feature-version", version: 4 });
    for (const id of leases) this.#grant(id);
  }

  /** Grants a lease as a random user, or without an owner. */
  #grant(id: bigint): void {
    const owner = this.#pick([systemUser, ...users]);
    this.#owners.set(id, owner);
    assert.equal(wordOf(this.#apply({ kind: "lease-grant", id, ttlSeconds: 60 }, owner)), "lease-grant");
  }

  /** Checks one random request, sometimes after an RBAC change. */
  step(): void {
    if (this.#random.below(8) === 0) this.#changeAccounts();
    if (this.#random.below(64) === 0) this.#replaceState();
    const user = this.#pick(users);
    const request = this.#request();
    const { auth } = this.#machine;
    const rights = auth.permissionsOf(user);
    assert(rights !== undefined);
    const isAllowed = user === "root" || this.#allows(user, request);
    const what = (): string => `${user}: ${show(request)}`;
    assert.equal(allows(this.#machine, rights, request), isAllowed, what());
    if (request.kind === "range" || request.kind === "watch" || !isCommand(request)) return;
    const outcome = this.#apply(request, user);
    const { result } = outcome;
    const isRejected = result.kind === "rejected" && result.error.code === "permission-denied";
    assert.equal(isRejected, !isAllowed, what());
    for (const id of leases) {
      if (this.#machine.leases.has(id)) continue;
      this.#checkRevoked(id);
      this.#grant(id);
    }
  }

  /** A revoke is acknowledged before the slow machine has removed its keys, so they must not affect any decision. */
  #checkRevoked(id: bigint): void {
    const requests: AccessRequest[] = [
      { kind: "lease-renew", id },
      { kind: "lease-keys", id },
      { kind: "lease-revoke", id, expiry: undefined },
      { ...this.#put(), lease: id },
    ];
    for (const user of users) {
      const rights = this.#machine.auth.permissionsOf(user)!;
      for (const request of requests) {
        const expected = allows(this.#machine, rights, request);
        assert.equal(allows(this.#slow, rights, request), expected, `${user}: ${show(request)}`);
      }
    }
  }

  /** The reference model: checks each relevant key individually. */
  #allows(user: string, request: AccessRequest): boolean {
    const may = (access: Access, range: KeyRange): boolean => {
      const keys = everyKey.filter((key) => rangeIncludes(range, key));
      return keys.length > 0 && keys.every((key) => this.#mayUse(user, access, key));
    };
    const mayAll = (access: Access, lease: bigint): boolean =>
      this.#keysOn(lease).every((key) => this.#mayUse(user, access, key));
    const isForeign = (lease: bigint): boolean => ![systemUser, user].includes(this.#owners.get(lease)!);
    const mayAttach = (key: string, lease: bigint): boolean => {
      const owner = this.#owners.get(lease)!;
      const isLockedOut = this.#keysOn(lease).some((each) => !this.#mayUse(owner, "write", each));
      const suitsOwner = owner === "root" || this.#mayUse(owner, "write", key) || isLockedOut;
      return mayAll("write", lease) && (!isForeign(lease) || suitsOwner);
    };
    switch (request.kind) {
      case "range":
      case "watch":
        return may("read", request.range);
      case "put": {
        const range = { kind: "key", key: request.key } as const;
        const isRead = !request.wantsPrevious || may("read", range);
        return may("write", range) && isRead && (request.lease === 0n || mayAttach(request.key, request.lease));
      }
      case "delete-range":
        return may("write", request.range) && (!request.wantsPrevious || may("read", request.range));
      case "txn":
        return (
          request.compares.every(({ range }) => may("read", range)) &&
          [...request.success, ...request.failure].every((operation) =>
            operation.kind === "empty" ? true : this.#allows(user, operation),
          )
        );
      case "lease-revoke":
        return mayAll("write", request.id) && !isForeign(request.id);
      case "lease-renew":
        return mayAll("write", request.id) && (!isForeign(request.id) || this.#keysOn(request.id).length > 0);
      case "lease-keys":
        return mayAll("read", request.id);
      default:
        return false;
    }
  }

  #mayUse(user: string, access: Access, key: string): boolean {
    for (const role of this.#rolesOf.get(user) ?? []) {
      for (const { type, range } of this.#granted.get(role)?.values() ?? []) {
        if ((type === access || type === "read-write") && rangeIncludes(range, key)) return true;
      }
    }
    return false;
  }

  #keysOn(lease: bigint): readonly string[] {
    return this.#machine.leases.tryKeysOf(lease, Number.POSITIVE_INFINITY) ?? [];
  }

  #changeAccounts(): void {
    const role = this.#pick(roles);
    const user = this.#pick(users.slice(1));
    const granted = this.#granted.get(role) as Map<string, Permission>;
    const held = this.#rolesOf.get(user) as Set<string>;
    const kind = this.#random.below(8);
    if (kind < 4) {
      const range = this.#range();
      if (range.kind === "interval" && range.to !== undefined && range.to <= range.from) return;
      const permission = { type: this.#pick(["read", "write", "read-write"] as const), range };
      granted.set(JSON.stringify(range), permission);
      this.#must({ kind: "role-grant-permission", name: role, permission });
    } else if (kind === 4) {
      const [key, permission] = [...granted][0] ?? [];
      if (key === undefined || permission === undefined) return;
      granted.delete(key);
      this.#must({ kind: "role-revoke-permission", name: role, range: permission.range });
    } else if (held.has(role)) {
      held.delete(role);
      this.#must({ kind: "user-revoke-role", name: user, role });
    } else {
      held.add(role);
      this.#must({ kind: "user-grant-role", name: user, role });
    }
  }

  /** Simulates installing a snapshot: the rows are replaced from outside. */
  #replaceState(): void {
    const other = new StateMachine(this.#backend);
    const [role, other1] = [this.#pick(roles), this.#pick(users.slice(1))];
    const held = this.#rolesOf.get(other1) as Set<string>;
    if (held.has(role)) return;
    this.#machine.recordPosition();
    other.reload();
    held.add(role);
    const command = { kind: "user-grant-role", name: other1, role } as const;
    this.#index++;
    assert.equal(other.apply(this.#index, 1, command, systemUser).result.kind, "auth");
    other.recordPosition();
    this.#machine.reload();
    this.#applySlowly(command, systemUser);
  }

  #must(command: Command): void {
    const { result } = this.#apply(command, systemUser);
    assert.notEqual(result.kind, "rejected", show(command));
  }

  #apply(command: Command, author: string): ApplyOutcome {
    this.#index++;
    const outcome = this.#machine.apply(this.#index, 1, command, author);
    const slow = this.#applySlowly(command, author);
    if (slow !== undefined) assert.deepEqual(wordOf(slow), wordOf(outcome), `${author}: ${show(command)}`);
    return outcome;
  }

  /** Returns the outcome, or undefined if the command is still in progress. */
  #applySlowly(command: Command, author: string): ApplyOutcome | undefined {
    const finishDeletion = (): void => {
      while (this.#isDeleting) this.#isDeleting = this.#slow.stepDeletion() === undefined;
    };
    if (this.#isDeleting && this.#random.below(4) === 0) this.#isDeleting = this.#slow.stepDeletion() === undefined;
    let begun = this.#slow.begin(this.#index, 1, command, author);
    if (begun === "blocked") {
      finishDeletion();
      begun = this.#slow.begin(this.#index, 1, command, author);
    }
    while (begun === "stepping") begun = this.#slow.step() ?? begun;
    if (begun === "deleting") this.#isDeleting = true;
    return typeof begun === "string" ? undefined : begun;
  }

  #request(depth = 0): AccessRequest {
    const kind = this.#random.below(12);
    if (kind < 3) return this.#put();
    if (kind < 5) return this.#deletion();
    if (kind < 6) return this.#read();
    if (kind < 7) return { kind: "watch", range: this.#range(), wantsPrevious: false };
    if (kind < 8) {
      const requests = ["lease-renew", "lease-keys"] as const;
      return { kind: this.#pick(requests), id: this.#pick(leases) };
    }
    if (kind === 8) return { kind: "lease-revoke", id: this.#pick(leases), expiry: undefined };
    return this.#txn(depth);
  }

  #txn(depth: number): Extract<Operation, { kind: "txn" }> {
    const some = <T>(make: () => T): T[] => Array.from({ length: this.#random.below(3) }, make);
    const compare = (): Compare => ({
      range: this.#range(),
      result: "equal",
      operand: { target: "version", number: this.#random.below(2) },
    });
    const operation = (): Operation => {
      const kind = this.#random.below(depth < 2 ? 5 : 4);
      if (kind === 0) return this.#read();
      if (kind === 1) return this.#deletion();
      return kind === 4 ? this.#txn(depth + 1) : this.#put();
    };
    return { kind: "txn", compares: some(compare), success: some(operation), failure: some(operation) };
  }

  #put(): PutOperation {
    const lease = this.#random.below(3) === 0 ? this.#pick(leases) : 0n;
    const wantsPrevious = this.#random.below(4) === 0;
    const value = new Uint8Array(1);
    const key = this.#key();
    return { kind: "put", key, value, lease, wantsPrevious, ignoresValue: false, ignoresLease: false };
  }

  #deletion(): Extract<Operation, { kind: "delete-range" }> {
    return { kind: "delete-range", range: this.#range(), wantsPrevious: this.#random.below(4) === 0 };
  }

  #read(): RangeOperation {
    return {
      kind: "range",
      range: this.#range(),
      limit: 0,
      revision: 0,
      sortOrder: "none",
      sortTarget: "key",
      isSerializable: false,
      isKeysOnly: false,
      isCountOnly: true,
      minModRevision: 0,
      maxModRevision: 0,
      minCreateRevision: 0,
      maxCreateRevision: 0,
    };
  }

  #range(): KeyRange {
    const kind = this.#random.below(8);
    if (kind < 3) return keyRangeOf(this.#key(), "");
    return keyRangeOf(this.#key(), kind === 3 ? "\0" : this.#key());
  }

  #key(): string {
    return this.#pick(beginnings) + this.#pick(bounds) || "a";
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.#random.below(items.length)] as T;
  }
}

/**
 * Attaches a key to a lease while the lease's other keys, which the user cannot access, are being deleted
 * incrementally. Every member must allow the put, however far its delete has progressed.
 */
export function putDuringIncrementalDelete(): void {
  const options = { incrementalDeleteThreshold: 1, stepRows: 1, turnSteps: 1, maxEventsKept: 3 };
  const machine = new StateMachine(new BufferedBackend(new MemoryStore()), options);
  let index = 0;
  const apply = (command: Command): ApplyOutcome => machine.apply(++index, 1, command, systemUser);
  const put = (key: string): Command => ({
    ...{ kind: "put", key, value: new Uint8Array(1), lease: 1n },
    ...{ wantsPrevious: false, ignoresValue: false, ignoresLease: false },
  });
  const range = { kind: "interval", from: "x", to: "y" } as const;
  apply({ kind: "user-add", name: "root", passwordHash: "", hasNoPassword: true });
  apply({ kind: "user-grant-role", name: "root", role: "root" });
  apply({ kind: "user-add", name: "a", passwordHash: "", hasNoPassword: true });
  apply({ kind: "role-add", name: "r" });
  apply({ kind: "role-grant-permission", name: "r", permission: { type: "write", range: keyRangeOf("a", "") } });
  apply({ kind: "user-grant-role", name: "a", role: "r" });
  apply({ kind: "auth-enable" });
  apply({ kind: "lease-grant", id: 1n, ttlSeconds: 60 });
  for (const key of ["x1", "x2", "x3"]) apply(put(key));
  assert.equal(
    machine.begin(++index, 1, { kind: "delete-range", range, wantsPrevious: false }, systemUser),
    "deleting",
  );
  assert.equal(machine.begin(++index, 1, put("a"), "a"), "blocked");
  while (machine.stepDeletion() === undefined);
  const outcome = machine.begin(index, 1, put("a"), "a");
  assert(typeof outcome !== "string");
  assert.equal(wordOf(outcome), "put");
}

/** A state machine with auth, the users `a` and `b`, who may write every key, and incremental deletes of any two keys. */
function withTwoUsers() {
  const options = { incrementalDeleteThreshold: 1, stepRows: 1, turnSteps: 1, maxEventsKept: 3 };
  const machine = new StateMachine(new BufferedBackend(new MemoryStore()), options);
  const apply = (command: Command, user: string = systemUser): ApplyOutcome =>
    machine.apply(machine.appliedIndex + 1, 1, command, user);
  apply({ kind: "role-add", name: "all" });
  apply({ kind: "role-grant-permission", name: "all", permission: { type: "write", range: keyRangeOf("\0", "\0") } });
  for (const name of ["root", "a", "b"]) {
    apply({ kind: "user-add", name, passwordHash: "", hasNoPassword: true });
    apply({ kind: "user-grant-role", name, role: name === "root" ? "root" : "all" });
  }
  apply({ kind: "auth-enable" });
  return { machine, apply };
}

/** Deletes a user that has an idle lease, one that holds a lock, and one whose keys an incremental delete is removing. */
export function deleteLeaseOwner(): void {
  const { machine, apply } = withTwoUsers();
  const { leases } = machine;
  const flags = { value: new Uint8Array(1), wantsPrevious: false, ignoresValue: false, ignoresLease: false };
  const ids = (): bigint[] => Array.from(leases.list(), ({ id }) => id).sort();
  /** Applies `command` while the keys under `prefix` are being deleted. It must wait for that. */
  const applyDuringDelete = (prefix: string, command: Command): void => {
    const deletion = { kind: "delete-range", range: keyRangeOf(prefix, `${prefix}z`), wantsPrevious: false } as const;
    assert.equal(machine.begin(machine.appliedIndex + 1, 1, deletion, systemUser), "deleting");
    apply(command);
    while (!machine.isAtCommandBoundary) machine.stepDeletion();
  };
  apply({ kind: "lease-grant", id: 1n, ttlSeconds: 600 }, "a");
  assert.equal(leases.get(1n)?.owner, undefined, "a lease has an owner before feature version 4");
  apply({ kind: "feature-version", version: 4 });
  for (const id of [2n, 3n, 4n]) apply({ kind: "lease-grant", id, ttlSeconds: 600 }, "a");
  apply({ kind: "lease-grant", id: 5n, ttlSeconds: 600 }, "b");
  for (const key of ["lock1", "lock2"]) apply({ kind: "put", key, lease: 3n, ...flags }, "a");
  for (const key of ["x1", "x2"]) apply({ kind: "put", key, lease: 4n, ...flags }, "a");
  machine.recordPosition();
  machine.reload();
  assert.deepEqual(Object.fromEntries(leases.countsByOwner()), { a: 3, b: 1 });

  applyDuringDelete("x", { kind: "user-delete", name: "a" });
  assert.deepEqual(ids(), [1n, 3n, 5n]);
  const checkpoints = ids().map((id) => ({ id, remainingTtlSeconds: 300 }));
  apply({ kind: "lease-checkpoint", checkpoints });
  assert.deepEqual([ids(), leases.get(3n)?.owner, machine.mvcc.current("lock1")?.lease], [[1n, 3n, 5n], "a", 3n]);
  applyDuringDelete("lock", { kind: "lease-checkpoint", checkpoints });
  assert.deepEqual([ids(), [...leases.countsByOwner()]], [[1n, 5n], [["b", 1]]]);
}

/** Deletes and recreates a user that has too many leases for the deletion to remove them. */
export function recreateLeaseOwner(): void {
  const { machine, apply } = withTwoUsers();
  apply({ kind: "feature-version", version: 4 });
  for (let id = 1; id <= maxLeasesPerDeletion + 1; id++) machine.leases.grant(BigInt(id), 600, "a");
  const flags = { value: new Uint8Array(1), wantsPrevious: false, ignoresValue: false, ignoresLease: false };
  apply({ kind: "put", key: "lock", lease: 1n, ...flags }, "a");
  const add = { kind: "user-add", name: "a", passwordHash: "", hasNoPassword: true } as const;
  assert.equal(wordOf(apply(add)), "user-exists");
  apply({ kind: "user-delete", name: "a" });
  assert.equal(machine.leases.countOf("a"), maxLeasesPerDeletion + 1);
  assert.equal(endedLeasesOf(apply(add).result).length, maxLeasesPerDeletion);
  assert.deepEqual([...machine.leases.idsOf("a")], [1n]);
}

/** Lets root and then ten users take as many leases as they can, which is more than the capacity. */
export function exhaustLeases(): void {
  const { apply } = withTwoUsers();
  apply({ kind: "feature-version", version: 4 });
  let id = 0n;
  const take = (user: string): number => {
    for (let count = 0; count < 100; count++) {
      const word = wordOf(apply({ kind: "lease-grant", id: ++id, ttlSeconds: 60, capacity: 80 }, user));
      if (word === "too-many-leases") return count;
      assert.equal(word, "lease-grant");
    }
    return Number.POSITIVE_INFINITY;
  };
  assert.equal(take("root"), Number.POSITIVE_INFINITY);
  for (let number = 0; number < 10; number++) {
    const name = `user${number}`;
    apply({ kind: "user-add", name, passwordHash: "", hasNoPassword: true });
    assert.equal(take(name), 10, name);
    apply({ kind: "user-grant-role", name, role: "root" });
  }
  // The only user without the root role may own the whole capacity, until there is another.
  apply({ kind: "user-delete", name: "b" });
  assert.equal(take("a"), 80);
  apply({ kind: "user-add", name: "b", passwordHash: "", hasNoPassword: true });
  assert.deepEqual([take("a"), take("b")], [0, 10]);
}

function isCommand(request: AccessRequest): request is Command {
  return (
    request.kind === "put" ||
    request.kind === "txn" ||
    request.kind === "delete-range" ||
    request.kind === "lease-revoke"
  );
}

const wordOf = ({ result }: ApplyOutcome): string => (result.kind === "rejected" ? result.error.code : result.kind);

const show = (value: unknown): string =>
  JSON.stringify(value, (_name, item) => (typeof item === "bigint" ? `${item}` : item)).replaceAll(
    "b".repeat(900),
    "b*900",
  );
