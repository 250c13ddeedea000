// The files that a client writes, in a process that runs with `node --permission`.
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { chmodSync, mkdirSync, readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Registry } from "../../recipes/index.ts";
import { connect } from "../../sdk/index.ts";
import { startTestServer } from "../../server/testing/index.ts";
import { dayMs } from "../../server/transport/tls/x509-library.ts";
import { asRoot, ManagedCluster } from "../server/pki/managed-cluster.ts";
import { repositoryRoot } from "../support/paths.ts";
import { mustRun } from "../support/process.ts";
import { tempDir } from "../support/temp-dir.ts";

const moduleUrl = (path: string): string => JSON.stringify(new URL(`../../${path}.ts`, import.meta.url));

/** Runs `body` with the package as `quorate`, and returns the warnings that it has logged. */
async function runRestricted(grants: readonly string[], body: string): Promise<string> {
  const program = `
    import * as recipes from ${moduleUrl("recipes/index")};
    import * as sdk from ${moduleUrl("sdk/index")};
    const quorate = { ...sdk, ...recipes };
    const logger = { debug() {}, info() {}, warn: (_, text) => console.log(text), error: (_, text) => console.log(text) };
    ${body}`;
  const flags = ["--permission", "--allow-net", `--allow-fs-read=${repositoryRoot}`, ...grants];
  const args = [...flags, "--input-type=module", "--eval", program];
  return (await mustRun(process.execPath, args, { cwd: repositoryRoot, timeoutMs: 120_000 })).stdout;
}

const grant = (path: string): string[] => [`--allow-fs-read=${path}`, `--allow-fs-write=${path}`];

for (const granted of ["directory", "file"]) {
  test(`lastGood is saved and replaced if its ${granted} is granted`, async (t) => {
    await using server = await startTestServer();
    await using client = await connect(server.endpoint);
    const dir = tempDir(t);
    const path = join(dir, "last-good.json");
    for (const host of ["a long name", "short"]) {
      await client.kv.put("config/host", host);
      const body = `
        const client = await quorate.connect({ endpoints: ${JSON.stringify(server.endpoint)}, logger });
        const schema = { "~standard": { version: 1, vendor: "test", validate: (value) => ({ value }) } };
        const sources = [quorate.clusterSource(client, { prefix: "config/" })];
        await quorate.loadConfig({ schema, sources, lastGood: ${JSON.stringify(path)}, timeout: "1m" });
        await client.close();`;
      assert.equal(await runRestricted(grant(granted === "file" ? path : dir), body), "");
      assert.deepEqual(JSON.parse(readFileSync(path, "utf8")).sources[0].tree, { host });
      assert.deepEqual([statSync(path).mode & 0o777, readdirSync(dir)], [0o600, ["last-good.json"]]);
    }
  });
}

test("the endpoint cache is saved", async (t) => {
  await using server = await startTestServer();
  await using client = await connect(server.endpoint);
  await using _ = await new Registry(client).register({ service: "billing", address: "127.0.0.1:8080" });
  const dir = tempDir(t);
  const body = `
    const client = await quorate.connect({ endpoints: ${JSON.stringify(server.endpoint)}, logger });
    const resolver = await new quorate.Registry(client, { cacheDir: ${JSON.stringify(dir)} }).resolve("billing");
    await resolver.close();
    await client.close();`;
  assert.equal(await runRestricted(grant(dir), body), "");
  const files = readdirSync(dir, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
  assert.match(files.map((file) => readFileSync(join(file.parentPath, file.name), "utf8")).join(), /127\.0\.0\.1:8080/);
});

for (const granted of ["directory", "file"]) {
  test(`a renewed certificate is saved with its mode if its ${granted} is granted`, async () => {
    await using cluster = new ManagedCluster();
    const { founder } = await cluster.init();
    const dir = join(cluster.dir, "app");
    const path = join(dir, "shop.json");
    mkdirSync(dir);
    await asRoot(founder, "app", "create", "shop", `--output=${path}`);
    chmodSync(path, 0o640);
    const expiryMs = () => Date.parse(new X509Certificate(JSON.parse(readFileSync(path, "utf8")).tls.cert).validTo);
    const before = expiryMs();
    await cluster.advance(46 * dayMs);
    const body = `
      const { globalClock } = await import(${moduleUrl("lib/time/global-clock")});
      const clock = { ...globalClock, wallMs: () => ${cluster.clock.wallMs()} };
      const options = quorate.clientOptionsFromEnv({}, { QUORATECTL_CONTEXT: ${JSON.stringify(path)} });
      const client = await quorate.connect({ ...options, clock, logger });
      await client.close({ timeout: "1m" });`;
    const grants = grant(granted === "file" ? path : dir);
    // Root writes only below directories that it owns, so it must be able to look at them.
    if (process.geteuid?.() === 0) {
      assert.match(await runRestricted(grants, body), /is root, and may not check who owns/);
      assert.equal(expiryMs(), before);
      grants.push("--allow-fs-read=*");
    }
    const warnings = await runRestricted(grants, body);
    assert(expiryMs() > before, warnings);
    assert.equal(statSync(path).mode & 0o777, 0o640);
  });
}
