// The disaster drill on three member processes with mutual TLS and RBAC. They are killed, their disks are deleted, and the
// cluster is restored from its latest scheduled backup in a real S3 server with only the recovery key,
// as docs/operations/backup.md describes.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import { openBackupLocation } from "../../../server/backup/location.ts";
import { mustRunCli } from "../../server/pki/managed-cluster.ts";
import { freePorts } from "../../support/free-ports.ts";
import { quorateProgram } from "../../support/paths.ts";
import { launchNode, type TestProcess } from "../../support/process.ts";
import { longOnly } from "../../support/requirements.ts";
import { startSeaweedFs } from "../../support/seaweedfs.ts";
import { joinFlagsOf } from "../../support/secure-cluster.ts";
import { readyText } from "../../support/server-under-test.ts";
import { waitFor } from "../../support/wait.ts";
import { runDrill, type Site } from "./drill.ts";
import { quorate } from "./local-site.ts";

const timeoutMs = 180_000;

const machinesOf = (disks: string, ports: readonly number[]) =>
  [0, 1, 2].map((index) => ({
    name: `m${index + 1}`,
    dataDir: join(disks, `m${index + 1}`),
    clientUrl: `https://127.0.0.1:${ports[2 * index]}`,
    peerUrl: `https://127.0.0.1:${ports[2 * index + 1]}`,
  }));

test("services survive the loss of all three members and a restore from S3", longOnly, async (t) => {
  await using s3 = await startSeaweedFs();
  Object.assign(process.env, s3.env);
  const dir = mkdtempSync(join(tmpdir(), "quorate-test-"));
  const [disks, certDir] = [join(dir, "disks"), join(dir, "app")];
  const ports = await freePorts(6);
  const machines = machinesOf(disks, ports);
  const first = machines[0]!;
  const pkiDir = `${first.dataDir}.pki`;
  const processes: TestProcess[] = [];
  const destroy = async (): Promise<void> => {
    await Promise.all(processes.splice(0).map((child) => child.kill()));
    rmSync(disks, { recursive: true, force: true });
  };
  t.after(async () => {
    await destroy();
    rmSync(dir, { recursive: true });
  });

  const start = ({ name, dataDir, clientUrl, peerUrl }: typeof first, command: readonly string[]): TestProcess => {
    const flags = [
      ...[`--name=${name}`, `--data-dir=${dataDir}`],
      ...[`--listen-client-urls=${clientUrl}`, `--listen-peer-urls=${peerUrl}`],
      ...[`--backup-location=${s3.url("drill")}`, "--backup-interval=5s"],
    ];
    const env = { ...process.env, HOME: disks, XDG_CONFIG_HOME: "", XDG_STATE_HOME: "" };
    processes.push(launchNode([quorateProgram, ...command, ...flags], { env }));
    return processes.at(-1)!;
  };
  /** Resolves with the output of `init`. */
  const startCluster = async (): Promise<string> => {
    const founder = start(first, ["init"]);
    await founder.waitForOutput("recovery key", timeoutMs);
    const joinFlags = joinFlagsOf(await mustRunCli("token", "create", `--pki-dir=${pkiDir}`));
    const joiners = machines.slice(1).map((machine) => start(machine, [...joinFlags]));
    await Promise.all(joiners.map((joiner) => joiner.waitForOutput(readyText, timeoutMs)));
    return founder.stdout;
  };
  await startCluster();
  const created = await mustRunCli("cert", "create-recovery-key", `--pki-dir=${pkiDir}`);
  const recoveryKey = `--recovery-key=${/qrk1[^\s"]+/.exec(created)![0]}`;
  await quorate("cert", "issue", "root", `--pki-dir=${pkiDir}`, `--output=${certDir}`);
  const clientOptions = {
    endpoints: machines.map(({ clientUrl }) => clientUrl),
    tls: { caFile: join(certDir, "ca.pem"), certFile: join(certDir, "cert.pem"), keyFile: join(certDir, "key.pem") },
  };
  const untilThreeVoters = async (): Promise<void> => {
    await using client = await connect({ ...clientOptions, endpoints: first.clientUrl, connectTimeout: "1m" });
    const voters = async () =>
      (await client.cluster.list({ timeout: "1m" })).members.filter(({ isLearner }) => !isLearner);
    await waitFor("there are three voters", async () => (await voters()).length === 3, timeoutMs, 200);
  };
  await untilThreeVoters();

  const { signal } = t;
  const location = await openBackupLocation(s3.url("drill"));
  t.after(() => location.close());
  let saved = 0;
  const site: Site = {
    clientOptions,
    async backUp(revision) {
      const isSaved = async (): Promise<boolean> => {
        const backups = await location.list(signal);
        saved = backups.at(-1)?.revision ?? 0;
        // One of two is a regular backup. An extra one would be replaced by a backup with later writes.
        return backups.filter((backup) => backup.revision >= revision).length >= 2;
      };
      await waitFor("the scheduled backup is saved", isSaved, timeoutMs, 200);
    },
    async destroy() {
      await destroy();
      // The schedule may have saved writes that the drill expects to lose.
      for (const backup of await location.list(signal))
        if (backup.revision > saved) await location.remove(backup, signal);
    },
    async restore(flags) {
      const identity = [`--name=${first.name}`, `--initial-advertise-peer-urls=${first.peerUrl}`];
      // Once a restored cluster has saved backups too, the file has to be named.
      const backups = await location.list(signal);
      const isOneCluster = new Set(backups.map((backup) => backup.identity)).size === 1;
      const source = isOneCluster ? s3.url("drill") : backups.at(-1)!.url;
      const text = await quorate(
        "snapshot",
        "restore",
        source,
        `--data-dir=${first.dataDir}`,
        ...identity,
        recoveryKey,
        ...flags,
      );
      assert.match(text, new RegExp(`^Restored s3://.*-r${saved}\\.db`, "m"));
      assert.match(await startCluster(), /recovery key \S+ remains valid/);
      await untilThreeVoters();
    },
  };
  await runDrill(site, { backups: ["new", "same", "new"], sessionTtlSeconds: 15 });
});
