// Compares the balancer, which follows changes one by one, with a model that scans the whole list for each pick.
import assert from "node:assert/strict";
import { test } from "node:test";
import { systemRandom } from "../../../../lib/random.ts";
import { createRandom } from "../../../../lib/seeded-random.ts";
import { globalClock } from "../../../../lib/time/global-clock.ts";
import type { ServiceEndpoint } from "../../../../recipes/index.ts";
import { Balancer } from "../../../../recipes/registry/resolver/balancer.ts";
import { groupByZone } from "../../../../recipes/registry/resolver/locality.ts";
import { OutlierDetector, type Verdict } from "../../../../recipes/registry/resolver/outlier-detection.ts";
import type { LoadBalancingStrategy } from "../../../../recipes/registry/resolver/pick.ts";

const strategies = ["weighted", "leastPending", "consistentHash", "roundRobin", "random"] as const;
const range = (length: number): number[] => Array.from({ length }, (_, index) => index);
const endpointOf = (key: string, weight: number, zone?: string, incarnation = key) =>
  ({ key, weight, zone, incarnation }) as ServiceEndpoint;
/** Time advances in steps of a second, so the jitter decides nothing. */
const ejection = { duration: 100, maxDuration: 100 };

function preferring<T>(items: readonly T[], matches: (item: T) => boolean): readonly T[] {
  return items.some(matches) ? items.filter(matches) : items;
}

class History {
  readonly source;
  readonly balancer: Balancer<unknown>;
  readonly listed = new Map<string, ServiceEndpoint>();
  readonly #zones: readonly string[];
  readonly #outliers = new OutlierDetector(ejection, systemRandom);
  nowMs = 0;
  #incarnations = 0;

  constructor(seed: number, strategy: LoadBalancingStrategy, preferredZones: readonly string[]) {
    this.source = createRandom(seed);
    this.#zones = preferredZones;
    const clock = { ...globalClock, nowMs: () => this.nowMs, setTimer: () => ({ cancel: () => undefined }) };
    const random = { ...systemRandom, next: () => this.source.next() };
    this.balancer = new Balancer({ clock, random }, { strategy, preferredZones, ejection }, () => undefined);
  }

  oneOf<T>(items: readonly T[]): T {
    return items[this.source.below(items.length)]!;
  }

  /** Adds, updates, restarts or removes one of `keyCount` instances. */
  change(keyCount: number, weights: readonly number[]): void {
    const key = `k${this.source.below(keyCount)}`;
    const old = this.listed.get(key);
    const kind = this.oneOf(["update", "update", "restart", "remove"]);
    if (old !== undefined && kind !== "update") this.#outliers.forget(old.incarnation);
    if (old !== undefined && kind === "remove") {
      this.listed.delete(key);
      this.balancer.update([], [old]);
      return;
    }
    const incarnation = old !== undefined && kind === "update" ? old.incarnation : `${this.#incarnations++}`;
    this.put(endpointOf(key, this.oneOf(weights), this.oneOf(["a", "b", "c", undefined]), incarnation));
  }

  put(...endpoints: readonly ServiceEndpoint[]): void {
    for (const endpoint of endpoints) this.listed.set(endpoint.key, endpoint);
    this.balancer.update(endpoints, []);
  }

  get candidates(): readonly ServiceEndpoint[] {
    const sorted = [...this.listed.values()].sort((a, b) => (a.key < b.key ? -1 : 1));
    return preferring(sorted, ({ weight }) => weight > 0);
  }

  /** Returns the lists from which the strategy may have to pick. */
  choices(tried: ReadonlySet<string>): readonly (readonly ServiceEndpoint[])[] {
    const healthOf = ({ incarnation }: ServiceEndpoint) => this.#outliers.healthOf(incarnation, this.nowMs);
    const isHealthy = (each: ServiceEndpoint): boolean => healthOf(each) === "healthy";
    const untried = tried.size === 0 ? [] : this.candidates.filter(({ key }) => !tried.has(key));
    const reachable = preferring(this.candidates, (each) => healthOf(each) !== "unreachable");
    const isPanic = reachable.filter(isHealthy).length < reachable.length / 2;
    const usable =
      untried.length === 0 && isPanic ? reachable : preferring(untried.length > 0 ? untried : reachable, isHealthy);
    return groupByZone(usable, this.#zones)
      .filter(({ share }) => share > 0)
      .map(({ instances }) => (instances.some(isHealthy) ? instances : usable));
  }

  /** Starts a call, and returns a function that ends it. */
  call(affinity: string | undefined, tried?: ReadonlySet<string>) {
    const { endpoint, end } = this.balancer.pick(affinity, tried)!;
    const { key, incarnation } = endpoint;
    const startMs = this.nowMs;
    this.#outliers.begin(incarnation, startMs);
    const finish = (verdict: Verdict | undefined): void => {
      end(verdict);
      if (this.listed.get(key)?.incarnation === incarnation)
        this.#outliers.end(incarnation, verdict, startMs, this.nowMs);
    };
    return { endpoint, finish };
  }

  pick(affinity?: string, tried?: ReadonlySet<string>): string {
    const { endpoint, finish } = this.call(affinity, tried);
    finish("success");
    return endpoint.key;
  }
}

for (const strategy of [...strategies, "custom"] as const) {
  test(`${strategy} picks only what the model allows, under changes, failures and retries`, () => {
    for (const seed of range(40)) {
      let offered = "";
      const keysOf = (endpoints: readonly ServiceEndpoint[]): string => endpoints.map(({ key }) => key).join();
      const custom: LoadBalancingStrategy = (candidates) => {
        offered = keysOf(candidates.map(({ endpoint }) => endpoint));
        return history.oneOf(candidates);
      };
      const zones = [[], ["a"], ["b", "a"], ["a", "b", "c"]][seed % 4]!;
      const history: History = new History(seed, strategy === "custom" ? custom : strategy, zones);
      const weights = history.oneOf([[1], [0, 0, 0, 1], [0, 0.3, 1, 1.5, 7], [1e-30, 1, 1e30]]);
      const keyCount = history.oneOf([2, 5, 12]);
      const verdicts = history.oneOf<(Verdict | undefined)[]>([
        ["failure"],
        ["failure", "unreachable", "success", undefined],
      ]);
      const open: ReturnType<History["call"]>[] = [];
      for (const step of range(300)) {
        if (history.listed.size === 0 || history.source.below(8) === 0) history.change(keyCount, weights);
        if (history.source.below(30) === 0) history.nowMs += 1000;
        const tried = new Set(range(history.oneOf([0, 0, 1, 3])).map(() => `k${history.source.below(keyCount)}`));
        const where = `seed ${seed}, step ${step}`;
        assert.equal(
          history.balancer.hasUntried(tried),
          history.candidates.some(({ key }) => !tried.has(key)),
          where,
        );
        if (history.listed.size === 0) continue;
        const choices = history.choices(tried);
        open.push(history.call(`user ${step}`, tried));
        assert(choices.flat().includes(open.at(-1)!.endpoint), where);
        if (strategy === "custom") assert(choices.map(keysOf).includes(offered), where);
        if (open.length > 2) open.splice(history.source.below(3), 1)[0]!.finish(history.oneOf(verdicts));
      }
    }
  });
}

for (const strategy of strategies) {
  test(`${strategy} gives the shares of weights and zones after any changes, also to retries`, () => {
    for (const seed of range(8)) {
      const zones = seed % 2 === 0 ? [] : ["a", "b"];
      const history = new History(seed, strategy, zones);
      history.put(endpointOf("first", 1), endpointOf("tried", 3, "a"));
      for (const _ of range(200)) {
        history.change(20, [0, 0.3, 1, 1.1, 1.9, 2, 7, 1e25]);
        history.pick();
      }
      for (const each of history.candidates) if (each.weight > 7) history.put({ ...each, weight: 5 });
      const tried = new Set(seed < 4 ? [] : ["tried"]);
      const picks = Map.groupBy(range(4000), (user) => history.pick(`${user}`, tried));
      const weightOf = ({ weight }: ServiceEndpoint) =>
        strategy === "roundRobin" || strategy === "random" ? 1 : weight;
      const untried = history.candidates.filter(({ key }) => !tried.has(key));
      for (const { instances, share } of groupByZone(untried, zones)) {
        const total = instances.reduce((sum, each) => sum + weightOf(each), 0);
        for (const each of instances) {
          const expected = (4000 * share * weightOf(each)) / total;
          const takesTurns = tried.size === 0 && strategy !== "random" && strategy !== "consistentHash";
          const count = picks.get(each.key)?.length ?? 0;
          const margin = takesTurns ? 5 : 4.5 * Math.sqrt(expected);
          assert(Math.abs(count - expected) <= margin, `seed ${seed}: ${each.key} got ${count} of ${expected}`);
        }
      }
    }
  });
}

test("weighted gives each instance exactly its weight in every cycle", () => {
  for (const seed of range(100)) {
    const history = new History(seed, "weighted", []);
    const weights = range(1 + history.source.below(12)).map(() => 1 + history.source.below(20));
    history.put(...weights.map((weight, index) => endpointOf(`${index}`, weight)));
    const picks = Map.groupBy(range(weights.reduce((sum, weight) => sum + weight)), () => history.pick());
    assert.deepEqual(
      weights.map((_, index) => picks.get(`${index}`)?.length),
      weights,
      `seed ${seed}`,
    );
  }
});

test("an instance whose weight changes all the time keeps its share", () => {
  const history = new History(1, "weighted", []);
  history.put(...range(9).map((index) => endpointOf(`${index}`, 1)));
  const picks = range(3000).map((step) => {
    history.put(endpointOf("changing", 1 + (step % 2) / 100));
    return history.pick();
  });
  const count = picks.filter((key) => key === "changing").length;
  assert(count > 230 && count < 370, `${count} of 3000`);
});

test("consistentHash does not depend on the history, and a change moves only the affinities of its instance", () => {
  for (const seed of range(6)) {
    const zones = seed % 2 === 0 ? [] : ["a"];
    const history = new History(seed, "consistentHash", zones);
    const mappingOf = (one: History): string[] => range(100).map((user) => one.pick(`${user}`));
    history.put(endpointOf("first", 1));
    for (const _ of range(30)) {
      const [before, listed] = [mappingOf(history), new Map(history.listed)];
      history.change(15, [0, 0.1, 1, 3]);
      const fresh = new History(seed + 1, "consistentHash", zones);
      fresh.put(...history.candidates.toReversed());
      const after = mappingOf(history);
      assert.deepEqual(after, mappingOf(fresh));
      const isChanged = (key: string): boolean => listed.get(key) !== history.listed.get(key);
      if (zones.length === 0)
        assert(after.every((key, at) => key === before[at] || [key, before[at]!].some(isChanged)));
    }
    assert.equal(new Set(range(20).map(() => history.pick())).size, 1, "calls without an affinity");
  }
});

test("infinite weights and the smallest ones are picked", () => {
  for (const strategy of strategies) {
    for (const weight of [Number.POSITIVE_INFINITY, Number.MAX_VALUE, Number.MIN_VALUE, 0]) {
      const history = new History(1, strategy, ["a"]);
      history.put(endpointOf("x", weight, "a"), endpointOf("y", weight, "a"));
      assert.equal(new Set(range(40).map((user) => history.pick(`${user}`))).size, 2, `${strategy}, ${weight}`);
    }
  }
});
