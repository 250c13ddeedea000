// The Consul API processes only the instances that changed. A server that has just started is the model.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../../lib/seeded-random.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { ConsulCatalog, type Subject } from "../../../tools/discovery/http/consul/catalog.ts";
import { Readings, sampleInstance } from "../../../tools/discovery/http/consul/readings.ts";
import { RegistrationIndex } from "../../../tools/discovery/http/consul/registration-index.ts";
import { formatJson } from "../../../tools/discovery/http/response.ts";
import type { Instance } from "../../../tools/discovery/instance.ts";
import type { RegistryView, ViewListener } from "../../../tools/discovery/registry-view.ts";
import { searchSeed } from "../../support/seed.ts";

/** A view of the service `web`, whose instances the test sets. */
function createView() {
  const listeners = new Set<ViewListener>();
  let all: readonly Instance[] = [];
  let preserved = new Set<Instance>();
  const view = {
    isReady: true,
    index: 1,
    allNames: ["web"],
    allInstances: (name: string) => (name === "web" ? all : []),
    service: () => ({ all, preserved, preservedForMs: 0 }),
    onChange(listener: ViewListener) {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
  };
  const show = (instances: Iterable<Instance>, expired: readonly Instance[] = []): void => {
    all = [...instances].sort((a, b) => (a.id < b.id ? -1 : 1));
    preserved = new Set(expired);
    view.index++;
    for (const listener of listeners) listener(new Set(["web"]));
  };
  return { view: view as unknown as RegistryView, show };
}

function serve(view: RegistryView, onChange: (subjects: ReadonlySet<Subject>) => void = () => undefined) {
  const catalog = new ConsulCatalog(view, onChange);
  const index = new RegistrationIndex(view, () => undefined);
  const readings = new Readings({ view, catalog, datacenter: "dc1", clock: { ...systemClock, wallMs: () => 0 } });
  return {
    readings,
    index,
    [Symbol.dispose]() {
      catalog.close();
      index.close();
    },
  };
}

const hosts = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];
const origin = { scope: "host", formerScope: "none" } as Parameters<RegistrationIndex["of"]>[0];
const consulOf = (id: string): Instance["consul"] => ({
  id,
  scope: origin.scope,
  version: undefined,
  taggedAddresses: {},
  warningWeight: undefined,
  enableTagOverride: false,
});

/** Returns the bodies of the endpoints that list the records of instances, and checks their formatting. */
function listsOf(readings: Readings): readonly string[] {
  return ["", "pretty", "passing", "tag=a", "near=10.0.0.2"].flatMap((parameters) => {
    const query = (filter = ""): URLSearchParams => new URLSearchParams(`${parameters}&filter=${filter}`);
    const bodies = [
      readings.health("web", query()),
      readings.health("web", query("b in Service.Tags")),
      readings.serviceInstances("web", query()),
      readings.checks("web", query()),
      readings.state("any", query()),
      readings.state("critical", query()),
    ].map(({ read }) => read());
    for (const body of bodies) assert.equal(body, formatJson(JSON.parse(body), query()));
    return bodies;
  });
}

function subjectsOf(readings: Readings): ReadonlyMap<Subject, string> {
  const query = new URLSearchParams();
  const all = [readings.services("", query), readings.nodes("", query)];
  return new Map([...all, ...hosts.map((host) => readings.node(host, query, ""))].map((it) => [it.subject, it.read()]));
}

const seed = searchSeed();

test(`after any changes, responses are those of a new server (seed ${seed})`, () => {
  const random = createRandom(seed);
  const pick = <T>(items: readonly T[]): T => items[random.below(items.length)]!;
  const { view, show } = createView();
  let woken: ReadonlySet<Subject> = new Set();
  using server = serve(view, (subjects) => (woken = subjects));
  const instances = new Map<string, Instance>();
  for (let step = 1; step <= 120; step++) {
    const before = subjectsOf(server.readings);
    for (let edits = random.below(4); edits > 0; edits--) {
      const id = `i${random.below(6)}`;
      const instance: Instance = {
        ...sampleInstance,
        service: "web",
        id,
        host: pick(hosts),
        tags: pick([[], ["a"], ["a", "b"], ["é✓"]]),
        weight: pick([1, 1, 1, 2, 0.5]),
        state: pick(["listed", "listed", "unhealthy"] as const),
        revision: BigInt(step),
        consul: pick([undefined, consulOf(id)]),
      };
      if (random.below(3) === 0) instances.delete(id);
      else instances.set(id, instance);
    }
    if (step % 40 === 0) instances.clear();
    show(
      instances.values(),
      [...instances.values()].filter(() => random.below(8) === 0),
    );
    using model = serve(view);
    assert.deepEqual(listsOf(server.readings), listsOf(model.readings));
    const after = subjectsOf(server.readings);
    assert.deepEqual(after, subjectsOf(model.readings));
    for (const subject of ["services", "nodes"] as const)
      assert.equal(woken.has(subject), before.get(subject) !== after.get(subject), subject);
    assert.deepEqual(new Set(server.index.of(origin)), new Set([...instances.values()].filter(({ consul }) => consul)));
  }
});

test("a change encodes and indexes only the instance that changed", () => {
  const used = new Set<string>();
  const create = (number: number): Instance => {
    const id = `i${number}`;
    const instance = { ...sampleInstance, service: "web", id, host: `host${number}`, consul: consulOf(id) };
    // Records and the registration index need the checks, and the catalog needs the revision.
    const counted = <T>(value: T) => ({
      get(): T {
        used.add(id);
        return value;
      },
    });
    return Object.defineProperties(instance, { checks: counted([]), revision: counted(1n) });
  };
  const { view, show } = createView();
  const instances = Array.from({ length: 200 }, (_, number) => create(number));
  show(instances);
  using server = serve(view);
  const { read } = server.readings.health("web", new URLSearchParams("passing"));
  read();
  used.clear();
  show([...instances, create(1000)]);
  assert.equal(JSON.parse(read()).length, 201);
  assert.deepEqual([...used], ["i1000"]);
});
