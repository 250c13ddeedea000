// Configuration releases with canaries. Two rules are checked at every change:
// 1. An instance's values are exactly those of one release.
// 2. A canary that one of its instances rejects never passes, and never reaches another instance. This includes
//    instances that join it by their labels.
import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import {
  type Config,
  ConfigReleases,
  type ConfigTree,
  loadConfig,
  type ReleaseStatus,
  releaseSource,
} from "../../../../recipes/index.ts";
import type { StandardSchema } from "../../../../sdk/index.ts";
import { QuorateError } from "../../../../sdk/index.ts";
import { type App, hostNames, valuesOf, type Workload } from "./app.ts";

interface Published {
  readonly values: ConfigTree;
  readonly canaries: readonly string[];
  /** The canary that rejects it. */
  readonly breaks: string | undefined;
}

const name = "config";

/** It has no JSON Schema, so publishers cannot foresee the rejection, and start no thread to validate. */
function schemaFor(host: string): StandardSchema<ConfigTree> {
  const validate = (value: unknown) =>
    (value as ConfigTree)["breaks"] === host
      ? { issues: [{ message: "broken here" }] }
      : { value: value as ConfigTree };
  return { "~standard": { version: 1, vendor: "test", validate } };
}

/** Hosts publish concurrently, a canary may not be running, and there may be no release to roll back to. */
function ignoreConflict(error: unknown): undefined {
  if (!(error instanceof QuorateError && ["CONFLICT", "FAILED_PRECONDITION", "NOT_FOUND"].includes(error.code)))
    throw error;
}

export const config: Workload = (cluster) => {
  const { world, fail } = cluster;
  const published: Published[] = [];
  const configs = new Map<string, Config<ConfigTree>>();
  /** The tags of the canaries that a joined instance has rejected. */
  const rejectedByJoiner = new Set<number>();
  let joiners = 0;

  const wasPromoted = (tag: number): boolean =>
    valuesOf(cluster, `${name}/current`).some((text) => JSON.parse(text).stable?.values.tag === tag);

  /** Runs a short-lived instance with a new ID, like a recreated container. It rejects some canaries. */
  async function join(app: App): Promise<void> {
    const instance = `${app.host}-${++joiners}`;
    const validate = (value: unknown) => {
      const { tag, breaksJoiners } = value as { tag: number; breaksJoiners?: boolean };
      if (!breaksJoiners || wasPromoted(tag)) return { value: value as ConfigTree };
      rejectedByJoiner.add(tag);
      world.note("canary joined");
      return { issues: [{ message: "broken here" }] };
    };
    await using _config = await loadConfig({
      schema: { "~standard": { version: 1, vendor: "test", validate } } satisfies StandardSchema<ConfigTree>,
      sources: [
        releaseSource(app.client, name, { ...app.options, instance, labels: { host: app.host }, required: false }),
      ],
    });
    await app.dwell();
  }

  async function widen(app: App, publisher: ConfigReleases): Promise<void> {
    const waiting = app.pick([{ wait: false }, { wait: true, autoPromote: false }]);
    const { state } = await publisher.widen({ percent: 100 }, { ...waiting, timeout: 8000, onProgress: checkVerdict });
    if (state === "canary") world.note("canary widened");
  }

  function checkValues(host: string, values: ConfigTree): void {
    const release = published[values["tag"] as number];
    if (!isDeepStrictEqual(values, release?.values ?? {}))
      fail(`${host} saw a mix of releases`, JSON.stringify(values));
    if (release?.breaks !== undefined && !release.canaries.includes(host))
      fail(`a canary that ${release.breaks} rejects reached ${host}`);
  }

  function checkVerdict({ rollout }: ReleaseStatus): void {
    const breaks = published[Number(rollout?.release.message)]?.breaks;
    if (breaks !== undefined && rollout?.verdict === "passed") fail(`a canary that ${breaks} rejects has passed`);
  }

  async function publish(app: App, publisher: ConfigReleases): Promise<void> {
    const rest = app.pick(hostNames);
    const canaries = hostNames.filter((host) => host !== rest);
    const breaks = app.pick([undefined, undefined, app.pick(canaries)]);
    const breaksJoiners = breaks === undefined && app.pick([false, true]);
    const canary = breaksJoiners ? { labels: { host: app.pick(canaries) } } : { instances: canaries };
    const tag = published.length;
    // Each release has a key that no other has, so both missing and leftover values are noticed.
    const own = { tag, [`only${tag}`]: tag };
    const values = { ...own, nested: own, breaksJoiners, ...(breaks && { breaks }) };
    published.push({ values, canaries, breaks });
    const { state } = await publisher.publish(values, {
      ...{ message: String(tag), canary, bakeTime: app.pick([0, 300]) },
      ...{ wait: app.random.below(4) > 0, timeout: 8000, onProgress: checkVerdict },
    });
    if (state === "rolledBack") world.note("canary rolled back");
    if (state === "released") world.note("release promoted");
    if (state === "released" && breaks !== undefined) fail("a rejected canary was promoted");
  }

  return {
    async run(app) {
      const identity = { instance: app.host, labels: { host: app.host } };
      const sources = () => [releaseSource(app.client, name, { ...app.options, ...identity, required: false })];
      const config = await loadConfig({ schema: schemaFor(app.host), sources: sources() });
      configs.set(app.host, config);
      checkValues(app.host, config.current);
      config.on("change", (next) => checkValues(app.host, next));
      config.on("rejected", () => world.note("canary rejected"));
      const publisher = new ConfigReleases(app.client, name, { author: app.host });
      const finish = () => publisher.finish({ timeout: 8000, onProgress: checkVerdict });
      const steps = [() => publish(app, publisher), () => publish(app, publisher), () => publisher.promote(), finish];
      steps.push(() => widen(app, publisher));
      await Promise.all([
        app.repeat(2500, () => app.dwell().then<unknown>(app.pick(steps)).catch(ignoreConflict)),
        app.repeat(4000, () => join(app)),
      ]);
    },
    async verify(app) {
      const operator = new ConfigReleases(app.client, name, { author: app.host });
      await app.retry(() => operator.finish({ onProgress: checkVerdict }));
      assert.deepEqual([...rejectedByJoiner].filter(wasPromoted), [], "a joined instance rejected a promoted canary");
      await app.eventually(async () => {
        const stable = (await operator.get())?.values ?? {};
        assert.equal(stable["breaks"], undefined, "a rejected canary was promoted");
        for (const { current } of configs.values()) assert.deepEqual(current, stable);
      });
    },
  };
};
