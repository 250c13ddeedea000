// Checkers, readers and writers of release 0.3 work beside this version on checks that have later fields.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { pathToFileURL } from "node:url";
import { Registry } from "../../../recipes/index.ts";
import { startHttpTarget, untilInstance } from "../../recipes/health-support.ts";
import { eachTarget } from "../../recipes/support.ts";
import { waitFor } from "../../support/wait.ts";
import { release03Commit, transpileCommit } from "./old-build.ts";

const buildDir = mkdtempSync(join(tmpdir(), "quorate-0.3-"));
after(() => rmSync(buildDir, { recursive: true, force: true }));
const oldUrl = new URL("../../recipes/everything.js", pathToFileURL(transpileCommit(release03Commit, buildDir)));
const old = (await import(oldUrl.href)) as typeof import("../../../recipes/everything.ts");

eachTarget((world) => {
  test("an elected 0.3 checker leaves a probe with runOn to its host, and keeps the fields that it does not know", async () => {
    const service = `${world.prefix()}s`;
    await using oldClient = await old.connect({ endpoints: world.server.endpoint, connectTimeout: "60s" });
    const [earlier, current] = [new old.Registry(oldClient), new Registry(await world.connect())];
    await using shared = await startHttpTarget();
    await using local = await startHttpTarget();
    const timing = { interval: 10, timeout: 30_000 };
    const checks = [
      { id: "shared", http: shared.url, ...timing, followRedirects: false, successThreshold: 2, warningThreshold: 1 },
      { id: "local", http: local.url, ...timing, runOn: "203.0.113.1" },
    ];
    const ref = await current.persistent.add({ service, address: "localhost:1", checks });
    const settings = { prefix: `${service}/`, allow: ["127.0.0.1:*"], minInterval: 10 };
    await using elected = await earlier.startHealthChecker(settings);
    await untilInstance(earlier, service, { reason: "local: no heartbeat within 20 s" });
    assert.equal(local.connections, 0);

    await using resolver = await earlier.resolve(service);
    await using host = await current.startHealthChecker({ ...settings, hostAddress: "203.0.113.1" });
    await waitFor("the old resolver lists it", () => resolver.endpoints.length === 1);
    local.status = 503;
    await waitFor("the old resolver drops it", () => resolver.endpoints.length === 0);
    assert.deepEqual([elected.services, host.services], [[service], []]);
    assert.deepEqual((await current.persistent.get(ref))!.checks, checks);

    // The old writer keeps the annotation, which must not bring back the check that it has replaced.
    const stored = (await earlier.persistent.get(ref))!;
    const replaced = { id: "shared", tcp: shared.address };
    await earlier.persistent.add({ ...stored, checks: [replaced, stored.checks![1]!] });
    assert.deepEqual((await current.persistent.get(ref))!.checks, [replaced, checks[1]]);
  });
});
