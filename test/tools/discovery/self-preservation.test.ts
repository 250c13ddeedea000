import assert from "node:assert/strict";
import { test } from "node:test";
import type { Instance } from "../../../tools/discovery/instance.ts";
import { SelfPreservation } from "../../../tools/discovery/self-preservation.ts";

const instance = (service: string, number: number): Instance => ({
  service,
  id: `${service}-${number}`,
  host: `10.0.0.${number}`,
  port: 80,
  ports: new Map(),
  tags: [],
  zone: undefined,
  weight: 1,
  metadata: undefined,
  revision: 1n,
  isPersistent: false,
  state: "listed",
  reason: undefined,
  checks: [],
  isCheckerMissing: false,
  createRevision: 1n,
  consul: undefined,
});

/** Self-preservation over a registry that the test controls. */
class World {
  readonly guard = new SelfPreservation({ share: 0.5, keepMs: 60_000 });
  readonly listed = new Map<string, Instance[]>();

  constructor(services: { readonly [name: string]: number }) {
    for (const [name, count] of Object.entries(services)) {
      this.listed.set(
        name,
        Array.from({ length: count }, (_, index) => instance(name, index + 1)),
      );
    }
  }

  lose(service: string, count: number, atMs: number): string[] {
    const instances = this.listed.get(service)!;
    this.guard.onVanished(service, instances.splice(0, count), atMs);
    return this.evaluate(atMs);
  }

  list(service: string, numbers: readonly number[], atMs: number): string[] {
    const before = this.listed.get(service)!;
    this.listed.set(
      service,
      numbers.map((number) => instance(service, number)),
    );
    const listed = this.listed.get(service)!;
    this.guard.onListed(service, before, listed, atMs);
    this.guard.forget((lost) => listed.some(({ id }) => id === lost.id));
    return this.evaluate(atMs);
  }

  evaluate(atMs: number): string[] {
    const count = (service?: string): number =>
      service === undefined
        ? [...this.listed.values()].reduce((sum, { length }) => sum + length, 0)
        : this.listed.get(service)!.length;
    return [...this.guard.evaluate(count, atMs)].sort();
  }

  kept(service: string): string[] {
    return this.guard.preservedOf(service).map(({ id }) => id);
  }
}

test("an expiry below the threshold is not preserved, but that of an only instance is", () => {
  const world = new World({ web: 3, solo: 1, other: 4 });
  assert.deepEqual(world.lose("web", 1, 0), []);
  assert.deepEqual(world.lose("solo", 1, 20_000), ["solo"]);
  assert.deepEqual([world.kept("web"), world.kept("solo")], [[], ["solo-1"]]);
});

test("instances above the threshold are preserved until the period ends", () => {
  const world = new World({ web: 4, other: 20 });
  assert.deepEqual(world.lose("web", 1, 0), []);
  assert.deepEqual(world.lose("web", 1, 5_000), []);
  assert.deepEqual(world.lose("web", 1, 9_000), ["web"]);
  assert.deepEqual(world.kept("web"), ["web-1", "web-2", "web-3"]);
  assert.deepEqual(world.guard.services, ["web"]);
  assert.equal(world.guard.nextAtMs, 69_000);
  assert.deepEqual(world.evaluate(68_999), []);
  assert.deepEqual(world.evaluate(69_000), ["web"]);
  assert.deepEqual([world.kept("web"), world.guard.nextAtMs], [[], undefined]);
});

test("gradual expiries are not preserved", () => {
  const world = new World({ web: 4, other: 20 });
  for (const atMs of [0, 15_000, 30_000]) assert.deepEqual(world.lose("web", 1, atMs), []);
  assert.deepEqual(world.kept("web"), []);
});

test("a service below the threshold is preserved when most of all instances expire", () => {
  const world = new World({ a: 2, b: 2, c: 4 });
  assert.deepEqual([world.lose("a", 1, 0), world.lose("b", 1, 0)], [[], []]);
  assert.deepEqual(world.lose("c", 3, 10), ["a", "b", "c"]);
  assert.deepEqual(world.kept("b"), ["b-1"]);
});

test("an instance is no longer preserved when it registers again", () => {
  const world = new World({ web: 3, other: 20 });
  world.lose("web", 3, 0);
  assert.deepEqual(world.list("web", [1], 1_000), []);
  assert.deepEqual(world.kept("web"), ["web-2", "web-3"]);
  world.guard.onListed("web", [], [{ ...instance("web", 2), id: "another" }], 1_000);
  assert.deepEqual(world.kept("web"), ["web-2", "web-3"], "a known address is no replacement");
  assert.deepEqual(world.list("web", [1, 2, 3], 2_000), ["web"]);
  assert.equal(world.guard.preservedSinceMs("web"), undefined);
});

test("a replacement ends self-preservation, and prevents it until the next outage", () => {
  const world = new World({ web: 5 });
  world.lose("web", 3, 0);
  assert.deepEqual([world.list("web", [4, 5, 9], 1_000), world.kept("web")], [["web"], []]);
  assert.deepEqual(world.lose("web", 2, 2_000), []);
  assert.deepEqual(world.lose("web", 1, 31_000), ["web"]);
});

test("overlapping outages each get the full period", () => {
  const world = new World({ web: 5, other: 20 });
  assert.deepEqual(world.lose("web", 3, 0), ["web"]);
  world.lose("web", 2, 59_000);
  assert.equal(world.kept("web").length, 5);
  assert.deepEqual(world.evaluate(60_000), ["web"]);
  assert.deepEqual(world.kept("web"), ["web-4", "web-5"]);
  assert.equal(world.guard.preservedSinceMs("web"), 59_000);
  assert.deepEqual(world.evaluate(119_000), ["web"]);
  assert.deepEqual([world.kept("web"), world.guard.nextAtMs], [[], undefined]);
});

test("a single expiry after an outage is not preserved", () => {
  const world = new World({ web: 10, other: 40 });
  world.lose("web", 6, 0);
  world.lose("web", 1, 50_000);
  world.evaluate(60_000);
  assert.deepEqual(world.kept("web"), ["web-7"]);
  world.lose("web", 1, 70_000);
  assert.deepEqual(world.kept("web"), ["web-7"]);
});

test("self-preservation can be disabled", () => {
  const guard = new SelfPreservation({ share: 0.5, keepMs: 0 });
  guard.onVanished("web", [instance("web", 1), instance("web", 2)], 0);
  assert.equal(guard.evaluate(() => 0, 0).size, 0);
  assert.deepEqual(guard.preservedOf("web"), []);
});

test("a change without losses does not count the instances of all services", () => {
  const { guard } = new World({});
  assert.equal(guard.evaluate(() => assert.fail("the registry was counted"), 0).size, 0);
});
