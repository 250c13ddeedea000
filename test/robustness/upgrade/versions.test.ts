// Fails when a change to the log or the peer protocol lacks a feature version, or a feature version lacks a release.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { userAgent } from "../../../sdk/connection/connection-options.ts";
import { requiredFeatureVersions, supportedFeatureVersions } from "../../../server/core/state/feature-version.ts";
import { currentFormat } from "../../../server/lifecycle/datadir/identity.ts";
import { decodeHello, decodeHelloResponse } from "../../../server/peers/hello.ts";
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
  const kindsByVersion = Array.from({ length: supportedFeatureVersions.max }, () => 0);
  // This kind is never replicated, and every release can decode it.
  const { "revision-bump": _, ...replicated } = requiredFeatureVersions;
  for (const version of Object.values(replicated)) kindsByVersion[version - 1]!++;
  // Append a count with each new feature version. Never change one: builds of that version cannot decode the new kind.
  assert.deepEqual(kindsByVersion, [28, 0, 3, 0]);
});

test("a peer without feature versions is rejected", () => {
  const ids = { clusterId: "1", from: "2", to: "3", directoryId: "4", historyId: "5" };
  const hello = JSON.stringify({ protocol: "quorate-peer", version: 1, purpose: "stream", ...ids });
  assert.throws(() => decodeHello(hello), /malformed feature versions/);
  assert.throws(() => decodeHelloResponse(JSON.stringify({ kind: "welcome", ...ids })), /malformed feature versions/);
});
