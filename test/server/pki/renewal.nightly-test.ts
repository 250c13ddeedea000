// Certificates renew themselves over simulated years while a client writes, and the CAs can be replaced.

import assert from "node:assert/strict";
import { renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { expiryMsOf } from "../../../proto/renewable-certificate.ts";
import { connect } from "../../../sdk/index.ts";
import { caFileOf, caKeyFileOf, leafFileOf } from "../../../server/pki/pki-paths.ts";
import { dayMs } from "../../../server/transport/tls/x509-library.ts";
import { isLongRun, iterations } from "../../support/iterations.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { waitFor } from "../../support/wait.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import {
  asRoot,
  issueFlags,
  ManagedCluster,
  metricOf,
  mustRunCli,
  type Node,
  presented,
  untilCertificateError,
  untilPresented,
} from "./managed-cluster.ts";

const expiryOf = (metricsUrl: string, use: string): Promise<number> =>
  metricOf(metricsUrl, `quorate_certificate_expiry_timestamp_seconds{use="${use}"}`);

test("managed certificates", async (t) => {
  await using cluster = new ManagedCluster();
  const { founder, token } = await cluster.init();
  let nodes = [founder, await cluster.join(founder, token), await cluster.join(founder, token)];
  const [, second, third] = nodes as [Node, Node, Node];
  const appDir = join(cluster.dir, "app");
  const appFlags = await issueFlags(founder, "root", appDir);
  const untilRenewed = () =>
    untilPresented(nodes, (certificate) => expiryMsOf(certificate) > cluster.clock.wallMs() + 60 * dayMs);
  /** Writes through a new connection to every member. */
  const writeEverywhere = async (flags: readonly string[]): Promise<void> => {
    for (const { clientUrl } of nodes) await mustRunCli(`--endpoints=${clientUrl}`, ...flags, "put", "probe", "1");
  };
  const restart = async (node: Node): Promise<void> => {
    await cluster.stop(node);
    await cluster.start(node);
  };

  await t.test("a simulated year renews them without an outage, also after the founder is lost", async () => {
    const tls = {
      caFile: join(appDir, "ca.pem"),
      certFile: join(appDir, "cert.pem"),
      keyFile: join(appDir, "key.pem"),
    };
    await using client = await connect({ endpoints: [second.clientUrl], tls, requestTimeout: "30s" });
    const keys = new Set<string>();
    // A step is shorter than the 60 days that `untilRenewed` requires, so no certificate in use expires during it.
    const steps = iterations(7, 12);
    for (let step = 1; step <= steps; step++) {
      const renewed = cluster.advance(Math.ceil(365 / steps) * dayMs).then(untilRenewed);
      await Promise.all([renewed, client.kv.put(`step/${step}`, "written during the renewal")]);
      if (isLongRun || step === steps) await writeEverywhere(appFlags);
      keys.add(String((await presented(second, "peer")).publicKey.export({ format: "jwk" }).x));
      if (step !== 3) continue;
      const { memberId } = founder.member!;
      await cluster.stop(founder);
      for (const dir of [founder.dataDir, founder.pki.path]) rmSync(dir, { recursive: true });
      await waitFor(
        "the founder is removed",
        async () => {
          const args = [`--endpoints=${second.clientUrl}`, ...appFlags, "member", "remove", memberId.toString(16)];
          return (await runInProcess(args)).status === 0;
        },
        60_000,
        400,
      );
      nodes = [second, third, await cluster.join(third, JSON.parse(await asRoot(third, "token", "create")).token)];
    }
    assert.equal(keys.size, steps, "each renewal has a new key");
    assert.equal((await asRoot(second, "get", "step/", "--prefix", "--keys-only")).match(/step/g)?.length, steps);
    assert.equal(await expiryOf(second.metricsUrl, "peer"), expiryMsOf(second.pki.leaf("peer")!) / 1000);
    assert.equal(await metricOf(second.metricsUrl, "quorate_certificate_renewals_total"), 3 * (steps + 1));
    assert.deepEqual(
      cluster.log.filter((line) => /failed to (renew|reload)/.test(line)),
      [],
    );
  });

  await t.test("a member that was down until its certificates expired starts and rejoins", async () => {
    await cluster.stop(third);
    for (const leaf of ["peer", "server", "root"] as const) rmSync(leafFileOf(third.pki.path, leaf));
    // Expired by the real clock, which is the one that TLS uses.
    const hosts = ["127.0.0.1", "::1", "localhost"];
    await third.pki.renew({ peer: hosts, server: hosts }, Date.now() - 100 * dayMs, () => undefined);
    assert(expiryMsOf(third.pki.leaf("peer")!) < Date.now());
    await cluster.start(third);
    await writeEverywhere(appFlags);
  });

  await t.test("a failed renewal is reported, keeps the certificates in use, and is retried", async () => {
    const key = caKeyFileOf(second.pki.path, "client");
    renameSync(key, `${key}.moved`);
    await cluster.advance(0);
    assert((await metricOf(second.metricsUrl, "quorate_certificate_renewal_failures_total")) > 0);
    await writeEverywhere(appFlags);
    renameSync(`${key}.moved`, key);
  });

  await t.test("the CAs are extended before they expire, and clients keep their files", async () => {
    const before = await expiryOf(second.metricsUrl, "client-ca");
    await cluster.advance(8 * 365 * dayMs);
    await untilRenewed();
    for (const use of ["client-ca", "peer-ca"]) {
      await waitFor(
        `${use} is extended`,
        async () => (await expiryOf(second.metricsUrl, use)) > before + 8e7,
        30_000,
        200,
      );
    }
    // Each member has signed its own copy of the CA certificates, and new peer connections must accept the others'.
    assert.notDeepEqual(second.pki.readCaFiles(), third.pki.readCaFiles());
    await restart(third);
    await writeEverywhere(appFlags);
  });

  await t.test("rotate-ca replaces the CAs while the members run, and old certificates stop working", async () => {
    const next = join(cluster.dir, "next");
    await mustRunCli("cert", "create-ca", next);
    const early = async (step: string) =>
      (await runInProcess([`--pki-dir=${second.pki.path}`, "cert", "rotate-ca", step, next])).stderr;
    const rotate = (step: string) => Promise.all(nodes.map((node) => asRoot(node, "cert", "rotate-ca", step, next)));
    assert.match(await early("sign"), /not trusted yet/);
    await rotate("trust");
    assert.match(await early("finish"), /still sign/);
    const oldFlags = await issueFlags(second, "root", join(cluster.dir, "old"));
    await writeEverywhere(oldFlags);
    await rotate("sign");
    const newFlags = await issueFlags(second, "root", join(cluster.dir, "new"));
    await cluster.advance(0);
    await untilPresented(nodes, ({ issuer }, side) => issuer === second.pki.authority(side).certificate.subject);
    await writeEverywhere(oldFlags);
    await rotate("finish");
    assert.equal(third.pki.trusted("peer").length, 1);
    await restart(third);
    await writeEverywhere(newFlags);
    await untilCertificateError(`--endpoints=${third.clientUrl}`, ...oldFlags);
  });

  await t.test("the expiry metric also covers certificates that are given with etcd's flags", async () => {
    const { path } = second.pki;
    const [server, peer] = [leafFileOf(path, "server"), leafFileOf(path, "peer")];
    await using member = await startLocalMember(join(cluster.dir, "own"), undefined, [
      "--listen-metrics-urls=http://127.0.0.1:0",
      ...[`--cert-file=${server}`, `--key-file=${server}`, `--trusted-ca-file=${caFileOf(path, "client")}`],
      ...[`--peer-cert-file=${peer}`, `--peer-key-file=${peer}`],
      ...[`--peer-client-cert-file=${appDir}/cert.pem`, `--peer-client-key-file=${appDir}/key.pem`],
    ]);
    const [url] = member.metricsUrls as [string];
    assert.equal(await expiryOf(url, "client"), expiryMsOf(second.pki.leaf("server")!) / 1000);
    assert.equal(await expiryOf(url, "client-ca"), expiryMsOf(second.pki.trusted("client")[0]!) / 1000);
    assert.equal(Math.round(((await expiryOf(url, "peer-client")) * 1000 - Date.now()) / dayMs), 365);
    assert.equal(await expiryOf(url, "peer-ca"), Number.NaN);
  });
});
