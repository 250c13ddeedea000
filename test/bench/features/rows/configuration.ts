// The SDK's configuration and releases.
import assert from "node:assert/strict";
import { once } from "node:events";
import { z } from "zod";
import { times } from "../../lib/repeat.ts";
import { type Bench, type Row, row, timeOf } from "../bench.ts";
import { newKeys, releaseOf, settingsOf } from "../fixtures.ts";

const schema = z.record(z.string(), z.coerce.number());

const load = ({ sdk, client }: Bench, prefix: string) =>
  sdk.loadConfig({ schema, sources: [sdk.clusterSource(client, { prefix })] });

export const configurationRows: readonly Row[] = [
  row("config-load", "load a configuration of N keys", 200, async (bench, size) => {
    const prefix = await newKeys(bench, size, "0");
    return timeOf(async () => {
      await using config = await load(bench, prefix);
      assert.equal(Object.keys(config.current).length, size);
    });
  }),
  row("config-change", "a second change of a configuration of N keys", 200, async (bench, size) => {
    const prefix = await newKeys(bench, size, "0");
    await using config = await load(bench, prefix);
    const change = async (value: number): Promise<void> => {
      await Promise.all([once(config, "change"), bench.client.kv.put(`${prefix}k0`, String(value))]);
      assert.equal(config.current["k0"], value);
    };
    await change(-1);
    return await timeOf(change);
  }),
  row("release-publish", "publish a release of N settings", 200, async (bench, size) => {
    const releases = new bench.sdk.ConfigReleases(bench.client, await releaseOf(bench, size));
    return timeOf(async (round) => assert.equal((await releases.publish(settingsOf(size, round))).state, "released"));
  }),
  row("release-rollout", "roll a release out to N instances", 10, async (bench, size) => {
    const { sdk, client } = bench;
    const releases = new sdk.ConfigReleases(client, await releaseOf(bench, 20));
    const configs = await times(size, async (index) => {
      const source = sdk.releaseSource(await bench.connect(), releases.name, { instance: `i${index}` });
      return sdk.loadConfig({ schema, sources: [source] });
    });
    bench.defer(() => Promise.all(configs.map((config) => config.close())));
    return timeOf(async (round) => {
      await releases.publish(settingsOf(20, round), { wait: true });
      for (const config of configs) assert.equal(config.current["k0"], round);
    });
  }),
];
