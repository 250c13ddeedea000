// Tests of loadConfig while the cluster is unavailable.
import assert from "node:assert/strict";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { z } from "zod";
import { ConfigError, clusterSource, defaultsSource, loadConfig } from "../../../recipes/index.ts";
import { AbortError, type Logger } from "../../../sdk/index.ts";
import { rejection } from "../../sdk/harness.ts";
import { waitFor } from "../../support/wait.ts";
import { connectThroughProxy, eachTarget, isSettled } from "../support.ts";

const folder = mkdtempSync(join(tmpdir(), "quorate-config-start-"));
after(() => rmSync(folder, { recursive: true, force: true }));
let files = 0;

const schema = z.object({ port: z.number(), mode: z.string().default("safe") });

function memoryLogger(): Logger & { readonly warnings: string[] } {
  const warnings: string[] = [];
  const ignore = (): void => undefined;
  return { warnings, debug: ignore, info: ignore, error: ignore, warn: (_, message) => warnings.push(message) };
}

eachTarget((world) => {
  test("a first start without the cluster warns, uses the other sources and applies cluster values later", async () => {
    await using cut = await connectThroughProxy(world);
    const direct = await world.connect();
    const prefix = world.prefix();
    const lastGood = join(folder, `${++files}.json`);
    const logger = memoryLogger();
    await direct.kv.put(`${prefix}mode`, "fast");
    await cut.proxy.refuse();
    await waitFor("the client is disconnected", () => cut.client.state !== "connected");
    await using config = await loadConfig({
      schema,
      sources: [defaultsSource({ port: 80 }), clusterSource(cut.client, { prefix, required: false })],
      lastGood,
      logger,
      timeout: "300ms",
    });
    assert.deepEqual(config.current, { port: 80, mode: "safe" });
    assert(config.fallback?.kind === "incomplete", config.fallback?.kind);
    assert.deepEqual(config.fallback.missing, [`cluster ${prefix}*`]);
    assert.equal(config.fallback.error.code, "CONFIG_UNAVAILABLE");
    assert.match(
      logger.warnings.join("\n"),
      /without the configuration from the cluster: no response from cluster .*127\.0\.0\.1/,
    );
    assert(!existsSync(lastGood), "nothing good was heard of the cluster");
    await cut.proxy.accept();
    await waitFor("it is whole", () => config.state === "live");
    assert.deepEqual(config.current, { port: 80, mode: "fast" });
    await waitFor("it is kept", () => existsSync(lastGood) && readFileSync(lastGood, "utf8").includes("fast"));
  });

  test("a start that needs cluster values waits for timeout, or indefinitely without one", async () => {
    await using cut = await connectThroughProxy(world);
    const direct = await world.connect();
    const prefix = world.prefix();
    await direct.kv.put(`${prefix}port`, "80");
    await cut.proxy.refuse();
    await waitFor("the client is disconnected", () => cut.client.state !== "connected");
    const logger = memoryLogger();
    const options = { schema, sources: [clusterSource(cut.client, { prefix, required: false })], logger };
    const error = await rejection(loadConfig({ ...options, timeout: "300ms" }));
    assert(error instanceof ConfigError && error.code === "CONFIG_UNAVAILABLE", String(error));
    assert.match(error.message, /no response from cluster .*127\.0\.0\.1.*not sufficient: port/);
    const giveUp = new AbortController();
    const vain = loadConfig({ ...options, signal: giveUp.signal });
    const loading = loadConfig(options);
    await waitFor("both say that they wait", () => {
      return logger.warnings.filter((text) => /waiting for the cluster/.test(text)).length === 2;
    });
    giveUp.abort(new Error("enough"));
    const givenUp = await rejection(vain);
    assert(givenUp instanceof AbortError && givenUp.cause === giveUp.signal.reason, String(givenUp));
    assert(!(await isSettled(loading)));
    await cut.proxy.accept();
    await using config = await loading;
    assert.equal(config.current.port, 80);
    assert.equal(config.state, "live");
  });
});
