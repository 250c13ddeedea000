// The processes of the endurance run: three members from `quorate init`, and three instances of the matrix's application.
import assert from "node:assert/strict";
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { PkiDir, writePrivateFile } from "../../../../server/pki/pki-dir.ts";
import { caFileOf, leafFileOf } from "../../../../server/pki/pki-paths.ts";
import { signLeaf } from "../../../../server/pki/x509.ts";
import { certificateNames } from "../../../../server/transport/tls/certificate.ts";
import { generateKeys, keyPem } from "../../../../server/transport/tls/x509-library.ts";
import { anonymousRssBytes } from "../../../server/limits/process-usage.ts";
import { describeExit, mustRun, type TestProcess } from "../../../support/process.ts";
import { SecureCluster } from "../../../support/secure-cluster.ts";
import { Recorder } from "../topology/history.ts";
import { Instance } from "../topology/instance.ts";
import { layout } from "../topology/layout.ts";
import { Operator } from "../topology/operator.ts";
import { deployFault, type Series, type UsageKind } from "./checker.ts";

const certificateTtlMs = 3 * 60_000;
const mebibyte = 2 ** 20;
const memberName = (index: number): string => `m${index + 1}`;

/** Counts allocated blocks, because LMDB's file can be sparse. A file may be deleted meanwhile. */
function diskMebibytes(directory: string): number {
  let bytes = 0;
  for (const name of readdirSync(directory, { recursive: true, encoding: "utf8" }))
    bytes += 512 * (statSync(join(directory, name), { throwIfNoEntry: false })?.blocks ?? 0);
  return bytes / mebibyte;
}

/** Counts the TCP connections that the instances have to an endpoint, or to anywhere. */
async function connectionsOf(instances: readonly Instance[], endpoint?: string): Promise<number> {
  const filter = endpoint === undefined ? [] : ["dst", new URL(endpoint).host];
  const { stdout } = await mustRun("ss", ["-Htnp", "state", "established", ...filter]);
  return stdout.split("\n").filter((line) => instances.some(({ process }) => line.includes(`pid=${process.pid},`)))
    .length;
}

export class EnduranceDeployment implements AsyncDisposable {
  readonly recorder = new Recorder();
  readonly usage: Series[] = [];
  readonly #cluster = new SecureCluster();
  readonly #backupDir = join(this.#cluster.dir, "backups");
  readonly #instances: Instance[] = [];
  #operator: Operator | undefined;

  /** The logs of all members, across their restarts. */
  get logLines(): string[] {
    return this.#cluster.processes.flatMap(({ stderr }) => stderr.trimEnd().split("\n"));
  }

  /** Starts all processes and the application's work. Dispose of the deployment even if this fails. */
  async start(): Promise<void> {
    const cluster = this.#cluster;
    const backups = [`--backup-location=${this.#backupDir}`, "--backup-interval=2m", "--max-backups=3"];
    await cluster.start(3, [...backups, "--history-retention=3m"]);
    const pkiDir = this.#pkiOf(0).path;
    this.#operator = await Operator.start({
      endpoints: cluster.endpoints,
      caFile: caFileOf(pkiDir, "client"),
      rootCertFile: leafFileOf(pkiDir, "root"),
      namespace: "",
      recorder: this.recorder,
    });
    const permissions = `--calls=${layout.service},${layout.beaconService} --keys=${layout.service}`;
    for (const name of ["app1", "app2", "app3"]) {
      const credentials = `--ttl=${certificateTtlMs}ms --output=${this.#contextFileOf(name)}`;
      await cluster.must(`app create ${layout.service} ${permissions} ${credentials}`);
      this.#instances.push(this.#launchInstance(name));
    }
    await Promise.all(this.#instances.map((instance) => instance.send({ kind: "resume" })));
    this.#operator.resume();
  }

  #pkiOf(index: number): PkiDir {
    return new PkiDir(join(this.#cluster.dir, memberName(index), "pki"));
  }

  #contextFileOf(name: string): string {
    return join(this.#cluster.dir, `${name}.context.json`);
  }

  #launchInstance(name: string): Instance {
    return new Instance(name, { QUORATECTL_CONTEXT: this.#contextFileOf(name) }, this.recorder);
  }

  /** Replaces an instance. The new one can start only if its predecessors have stored their renewed certificates. */
  async deploy(index: number): Promise<void> {
    const old = this.#instances[index]!;
    this.recorder.record({
      kind: "fault",
      fault: deployFault,
      target: old.name,
      connections: await connectionsOf([old]),
    });
    await old.shutDown();
    const instance = this.#launchInstance(old.name);
    this.#instances[index] = instance;
    await instance.send({ kind: "resume" });
    this.recorder.record({ kind: "mustRecover" });
  }

  async #recordMemberFault(fault: string, index: number, affected: readonly string[]): Promise<void> {
    let connections = 0;
    for (const endpoint of affected) connections += await connectionsOf(this.#instances, endpoint);
    this.recorder.record({ kind: "fault", fault, target: memberName(index), connections });
    this.recorder.record({ kind: "mustRecover" });
  }

  async restartMember(index: number, signal: "SIGTERM" | "SIGKILL"): Promise<void> {
    const cluster = this.#cluster;
    const fault = signal === "SIGTERM" ? "member-restarted" : "member-killed";
    await this.#recordMemberFault(fault, index, [cluster.endpoints[index]!]);
    const member = cluster.members[index]!;
    const exit = await (signal === "SIGTERM" ? member.stop() : member.kill());
    // Like etcd, a member ends its graceful shutdown by raising the signal again.
    if (exit[1] !== signal)
      this.recorder.record({ kind: "crashed", error: `${memberName(index)} shut down with ${describeExit(exit)}` });
    await cluster.restart(index);
  }

  async moveLeader(index: number): Promise<void> {
    const cluster = this.#cluster;
    const members = (await cluster.must("member list -w simple")).split("\n").map((line) => line.split(", "));
    const [id] = members.find((fields) => fields.includes(memberName(index))) ?? [];
    await this.#recordMemberFault("leader-moved", index, cluster.endpoints);
    await cluster.must(`move-leader ${id}`);
  }

  /**
   * Replaces the members' certificates with ones that expire soon, because their lifetime is not configurable. A member
   * that does not renew them rejects the connections that follow the next restarts and deploys.
   */
  async shortenCertificates(): Promise<void> {
    for (const index of this.#cluster.members.keys()) {
      const pki = this.#pkiOf(index);
      for (const leaf of ["peer", "server"] as const) {
        const { dnsNames, ipAddresses } = certificateNames(pki.leaf(leaf)!);
        const profile = { unit: leaf, hosts: [...dnsNames, ...ipAddresses], ttlMs: certificateTtlMs };
        const authority = pki.authority(leaf === "peer" ? "peer" : "client");
        const { privateKey, publicKey } = generateKeys();
        const certificate = await signLeaf(authority, publicKey, profile, Date.now());
        await writePrivateFile(leafFileOf(pki.path, leaf), certificate + keyPem(privateKey));
      }
    }
  }

  async sweep(): Promise<void> {
    await this.#operator?.sweep();
  }

  /** Adds a sample to each series of {@link usage}. Throws if a process has exited. */
  sampleUsage(): void {
    for (const [index, member] of this.#cluster.members.entries()) {
      const name = memberName(index);
      const directory = join(this.#cluster.dir, name, "data", "member");
      this.#sampleProcess(name, member);
      this.#addSample(name, "store (MiB)", diskMebibytes(join(directory, "store")));
      this.#addSample(name, "WAL (MiB)", diskMebibytes(join(directory, "log")));
    }
    for (const { name, process } of this.#instances) this.#sampleProcess(name, process);
    this.#addSample("cluster", "backups (MiB)", diskMebibytes(this.#backupDir));
  }

  #sampleProcess(name: string, process: TestProcess): void {
    if (!process.isRunning) assert.fail(`${name} has exited\n${process.output.slice(-4000)}`);
    this.#addSample(name, "memory (MiB)", anonymousRssBytes(process.pid) / mebibyte);
    this.#addSample(name, "descriptors", readdirSync(`/proc/${process.pid}/fd`).length);
  }

  #addSample(subject: string, kind: UsageKind, value: number): void {
    const series = this.usage.find((each) => each.subject === subject && each.kind === kind);
    if (series === undefined) this.usage.push({ subject, kind, values: [value] });
    else series.values.push(value);
  }

  /** Ends the application's work, completes the history, and restores the latest backup. */
  async finish(): Promise<void> {
    this.#operator?.pause();
    await Promise.all(this.#instances.map((instance) => instance.send({ kind: "pause" })));
    await this.#operator?.audit();
    await this.#cluster.must(`snapshot restore ${this.#backupDir} --data-dir=${join(this.#cluster.dir, "restored")}`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const part of [...this.#instances, this.#operator, this.#cluster]) await part?.[Symbol.asyncDispose]();
  }
}
