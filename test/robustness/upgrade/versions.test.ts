// Fails when a change to the log or the peer protocol lacks a feature version, or a feature version lacks a release.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { userAgent } from "../../../sdk/connection/connection-options.ts";
import { appliers } from "../../../server/core/state/appliers.ts";
import type { Command } from "../../../server/core/state/command.ts";
import { requiredFeatureVersions, supportedFeatureVersions } from "../../../server/core/state/feature-version.ts";
import { currentFormat } from "../../../server/lifecycle/datadir/identity.ts";
import { decodeHello, decodeHelloResponse } from "../../../server/peers/hello.ts";
import { PeerVersions } from "../../../server/peers/peer-versions.ts";
import { productVersion } from "../../../server/version.ts";
import { repositoryRoot } from "../../support/paths.ts";

const read = (path: string): string => readFileSync(join(repositoryRoot, path), "utf8");

test("the server, the SDK and the package have one version", () => {
  assert.equal(productVersion, JSON.parse(read("package.json")).version);
  assert.equal(userAgent, `quorate-sdk/${productVersion}`);
});

test("the upgrade guide lists this release with its feature and storage schema versions", () => {
  const { min, max } = supportedFeatureVersions;
  const row = `| ${productVersion.split(".", 2).join(".")} | ${min} to ${max} | ${currentFormat} |`;
  assert(read("docs/operations/upgrading.md").includes(row), `missing row: ${row}`);
});

test("a feature version never gains entry kinds", () => {
  const { min, max } = supportedFeatureVersions;
  const kindsByVersion = Array.from({ length: max - min + 1 }, () => 0);
  for (const kind of Object.keys(appliers) as Command["kind"][])
    kindsByVersion[(requiredFeatureVersions[kind] ?? min) - min]!++;
  // Append a count with each new feature version. Never change one: builds of that version cannot decode the new kind.
  assert.deepEqual(kindsByVersion, [32]);
});

test("a peer below the minimum is rejected, whatever the cluster's version, and one with a lower minimum is not", () => {
  const { min } = supportedFeatureVersions;
  for (let current = 1; current < min; current++) {
    const options = { supported: supportedFeatureVersions, current: () => current, onFailed: assert.ifError };
    const versions = new PeerVersions(options);
    assert.equal(
      versions.conflictWith({ min: 1, max: min - 1, current }),
      `feature version ${min} is required, but one side supports at most ${min - 1}; upgrade that member`,
    );
    assert.equal(versions.conflictWith({ min: 1, max: min, current }), undefined);
  }
});

test("a peer without feature versions is rejected", () => {
  const ids = { clusterId: "1", from: "2", to: "3", directoryId: "4", historyId: "5" };
  const hello = JSON.stringify({ protocol: "quorate-peer", version: 1, purpose: "stream", ...ids });
  assert.throws(() => decodeHello(hello), /malformed feature versions/);
  assert.throws(() => decodeHelloResponse(JSON.stringify({ kind: "welcome", ...ids })), /malformed feature versions/);
});
