// Configuration releases with canaries. Two rules are checked at every change:
// 1. An instance's values are exactly those of one release.
// 2. A canary that one of its instances rejects never passes, and never reaches another instance.
import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import {
  type Config,
  ConfigReleases,
  type ConfigTree,
  loadConfig,
  RecipeError,
  type ReleaseStatus,
  releaseSource,
} from "../../../../recipes/index.ts";
import type { StandardSchema } from "../../../../sdk/index.ts";
import { type App, hostNames, type Workload } from "./app.ts";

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

/** Hosts publish concurrently, and a canary may not be running. */
function ignoreConflict(error: unknown): undefined {
  if (!(error instanceof RecipeError && error.code === "CONFLICT")) throw error;
}

export const config: Workload = ({ world, fail }) => {
  const published: Published[] = [];
  const configs = new Map<string, Config<ConfigTree>>();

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
    const breaks = app.pick([undefined, app.pick(canaries)]);
    const tag = published.length;
    // Each release has a key that no other has, so both missing and leftover values are noticed.
    const values = { tag, [`only${tag}`]: tag, nested: { tag, [`only${tag}`]: tag }, ...(breaks && { breaks }) };
    published.push({ values, canaries, breaks });
    const { outcome } = await publisher.publish(values, {
      ...{ message: String(tag), canary: { instances: canaries }, bakeTime: app.pick([0, 300]) },
      ...{ wait: app.random.below(4) > 0, timeout: 8000, onProgress: checkVerdict },
    });
    if (outcome === "rolledBack") world.note("canary rolled back");
    if (outcome === "released") world.note("release promoted");
    if (outcome === "released" && breaks !== undefined) fail("a rejected canary was promoted");
  }

  return {
    async run(app) {
      const sources = () => [releaseSource(app.client, name, { ...app.options, instance: app.host })];
      const config = await loadConfig({ schema: schemaFor(app.host), sources: sources() });
      configs.set(app.host, config);
      checkValues(app.host, config.current);
      config.on("change", (next) => checkValues(app.host, next));
      config.on("rejected", () => world.note("canary rejected"));
      const publisher = new ConfigReleases(app.client, name, { author: app.host });
      const finish = () => publisher.finish({ timeout: 8000, onProgress: checkVerdict });
      const steps = [() => publish(app, publisher), () => publish(app, publisher), () => publisher.promote(), finish];
      await app.repeat(2500, () => app.dwell().then<unknown>(app.pick(steps)).catch(ignoreConflict));
    },
    async verify(app) {
      const operator = new ConfigReleases(app.client, name, { author: app.host });
      await app.retry(() => operator.finish({ onProgress: checkVerdict }));
      await app.eventually(async () => {
        const stable = (await operator.get())?.values ?? {};
        assert.equal(stable["breaks"], undefined, "a rejected canary was promoted");
        for (const { current } of configs.values()) assert.deepEqual(current, stable);
      });
    },
  };
};
