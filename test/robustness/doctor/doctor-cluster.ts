// A cluster of member processes for the doctor's tests, with mutual TLS on the client ports, auth, and a peer network
// that can be partitioned. It runs `quorate doctor`, and runs the advice in a shell, as an operator would.
import assert from "node:assert/strict";
import { copyFileSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { shellQuote } from "../../../lib/text/shell-quote.ts";
import { type Client, type ClientOptions, connect } from "../../../sdk/index.ts";
import { isTimeout } from "../../../tools/cli/commands/doctor.ts";
import type { Finding } from "../../../tools/diagnostics/index.ts";
import { type Authority, TestPki } from "../../server/transport/support/certificates.ts";
import { freePorts } from "../../support/free-ports.ts";
import { memberFlags, withoutBackups } from "../../support/members.ts";
import { quorateProgram } from "../../support/paths.ts";
import { launch, type TestProcess } from "../../support/process.ts";
import { programPath } from "../../support/requirements.ts";
import { waitFor } from "../../support/wait.ts";
import { cleanEnvironment, runInProcess, runProgram } from "../../tools/cli/run-program.ts";
import { DataVolume } from "../chaos/cluster/data-volume.ts";
import { PeerNetwork } from "../chaos/cluster/peer-network.ts";

export interface DoctorClusterOptions {
  /** Default: 3. */
  readonly size?: number;
  /** Additional flags for a member. */
  readonly flags?: (name: string, dir: string) => readonly string[];
  /** Puts the data directories on a tmpfs of this size. */
  readonly diskBytes?: number;
  /** Runs the `etcd` on PATH instead of Quorate. */
  readonly isEtcd?: boolean;
}

export interface DoctorMember {
  readonly name: string;
  readonly clientUrl: string;
  readonly peerUrl: string;
  readonly listenPeerUrl: string;
  readonly volume: DataVolume;
  /** The flags that say how the member enters the cluster. */
  bootstrapFlags: readonly string[];
  flags: readonly string[];
  process?: TestProcess;
}

export const password = "correct-horse";
const dayMs = 24 * 3600_000;
const timeoutMs = 180_000;
/** True reports about a busy test machine, and about a cluster whose members the tests keep stopping. */
const loadCodes: readonly string[] = ["disk.slow", "leader.flapping"];

export class DoctorCluster implements AsyncDisposable {
  readonly network = new PeerNetwork();
  readonly members: DoctorMember[] = [];
  readonly #pki = new TestPki();
  readonly dir = this.#pki.folder;
  readonly #options: DoctorClusterOptions;
  #ca!: Authority;
  wasRepaired = false;
  #writes = 0;

  private constructor(options: DoctorClusterOptions) {
    this.#options = options;
  }

  static async start(options: DoctorClusterOptions): Promise<DoctorCluster> {
    const cluster = new DoctorCluster(options);
    try {
      await cluster.#bootstrap();
      return cluster;
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
  }

  async #bootstrap(): Promise<void> {
    for (let number = 1; number <= (this.#options.size ?? 3); number++) {
      const [name, root] = [`m${number}`, join(this.dir, `m${number}`)];
      const [clientPort, peerPort] = (await freePorts(2)) as [number, number];
      const { diskBytes } = this.#options;
      const flags = this.#options.flags?.(name, this.dir) ?? [];
      const volume = diskBytes === undefined ? DataVolume.folder(root) : DataVolume.mountSmall(root, diskBytes)!;
      const urls = { clientUrl: `https://127.0.0.1:${clientPort}`, listenPeerUrl: `http://127.0.0.1:${peerPort}` };
      const peerUrl = await this.network.addMember(name, peerPort);
      this.members.push({ name, ...urls, peerUrl, volume, bootstrapFlags: [], flags });
    }
    this.replaceCa(3650);
    for (const member of this.members) {
      member.bootstrapFlags = [`--initial-cluster=${this.initialCluster}`];
      this.start(member);
    }
    await using client = await this.connect();
    for (const user of ["root", "app"]) await client.auth.users.add(user, password);
    await client.auth.users.grantRole("root", "root");
    await client.auth.enable();
    await client.kv.put("writes", "0");
  }

  get isEtcd(): boolean {
    return this.#options.isEtcd === true;
  }

  get initialCluster(): string {
    return this.members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
  }

  member(name: unknown): DoctorMember {
    return this.members.find((member) => member.name === name) ?? assert.fail(`no member is named ${name}`);
  }

  #files(name: string) {
    return { certFile: join(this.dir, `${name}.crt`), keyFile: join(this.dir, `${name}.key`) };
  }

  /** Replaces the CA and all certificates, in the files that the members and the clients use. */
  replaceCa(validDays: number): void {
    const validity = (days: number) => ({
      validFromMs: Date.now() - 9 * dayMs,
      validUntilMs: Date.now() + days * dayMs,
    });
    this.#ca = this.#pki.authority("Test CA", validity(validDays));
    copyFileSync(this.#ca.certFile, join(this.dir, "ca.crt"));
    for (const name of ["root", "app", "nobody", ...this.members.map((member) => member.name)]) this.issue(name, 365);
  }

  issue(name: string, validDays: number): void {
    const validity = { validFromMs: Date.now() - 9 * dayMs, validUntilMs: Date.now() + validDays * dayMs };
    this.#ca.issue({ commonName: name, hosts: ["127.0.0.1"], ...validity, into: this.#files(name) });
  }

  /** Starts a member without waiting for it. `more` overrides its flags for this start. */
  start(member: DoctorMember, ...more: readonly string[]): void {
    const { name, volume } = member;
    const { certFile, keyFile } = this.#files(name);
    const own = [...member.flags, ...more];
    const args = [
      ...memberFlags({ ...member, dataDir: volume.folder }),
      ...["--bcrypt-cost=4", "--election-timeout=2000"],
      ...[`--cert-file=${certFile}`, `--key-file=${keyFile}`, `--trusted-ca-file=${join(this.dir, "ca.crt")}`],
      ...["--client-cert-auth", ...member.bootstrapFlags, ...(this.isEtcd ? own : withoutBackups(own))],
    ];
    const env = { ...cleanEnvironment(), XDG_STATE_HOME: join(this.dir, `${name}-state`) };
    member.process = this.isEtcd
      ? launch(programPath("etcd"), args, { env })
      : launch(process.execPath, [quorateProgram, ...args], { env });
  }

  async stop({ process }: DoctorMember): Promise<void> {
    await process?.stop();
  }

  async kill({ process }: DoctorMember): Promise<void> {
    process?.signal("SIGKILL");
    await process?.exited;
  }

  async restart(member: DoctorMember, ...more: readonly string[]): Promise<void> {
    await this.stop(member);
    this.start(member, ...more);
  }

  /** Loses the member's machine: its process, its data and its rejoin credential. */
  async destroy(member: DoctorMember): Promise<void> {
    await this.kill(member);
    member.volume.wipe();
    rmSync(join(this.dir, `${member.name}-state`), { recursive: true, force: true });
  }

  /** Connects as root, by certificate. */
  connect(members: readonly DoctorMember[] = this.members, options: Partial<ClientOptions> = {}): Promise<Client> {
    const tls = { caFile: join(this.dir, "ca.crt"), ...this.#files("root") };
    const endpoints = members.map(({ clientUrl }) => clientUrl);
    const liveness = { probeAfter: "30s", deadAfter: "60s" } as const;
    return connect({ endpoints, tls, connectTimeout: timeoutMs, requestTimeout: timeoutMs, liveness, ...options });
  }

  async defragment(member: DoctorMember): Promise<void> {
    await using client = await this.connect([member]);
    await client.maintenance.defragment();
  }

  /** Returns the leader first. Also lets the peer network identify the members. */
  async byRole(): Promise<readonly [DoctorMember, DoctorMember, DoctorMember]> {
    await using client = await this.connect();
    const { members } = await client.cluster.list();
    for (const { id, name } of members) this.network.nameId(id, name);
    this.network.reconnect();
    const { leaderId } = await client.maintenance.status();
    const leader = this.member(members.find(({ id }) => id === leaderId)?.name);
    const [second, third] = this.members.filter((member) => member !== leader);
    return [leader, second!, third!];
  }

  /** Like `diagnose`, but keeps `leader` in office. On a busy machine, an election can change the members' roles. */
  async diagnoseUnder(leader: DoctorMember, codes: readonly Finding["code"][]): Promise<Diagnosis> {
    const restoreLeader = async (): Promise<void> => {
      await using client = await this.connect([leader]);
      const { header, leaderId } = await client.maintenance.status();
      const current = (await client.cluster.list()).members.find(({ id }) => id === leaderId);
      if (current === undefined || leaderId === header.memberId) return;
      await using atCurrent = await this.connect([this.member(current.name)]);
      // Another election makes the transfer fail. The next attempt repeats it.
      await atCurrent.maintenance.moveLeader(header.memberId).catch((error) => console.log(`# ${error}`));
    };
    return diagnose(codes, this.loginFlags(), () => this.#logs(), restoreLeader);
  }

  #logs(): string {
    return this.members.map(({ process }) => process?.stderr.slice(-2500)).join("\n\n");
  }

  /** The endpoint and TLS flags. The common name of `certificate` is the user, unless `--user` is given. */
  flags(certificate: string, members: readonly DoctorMember[] = this.members): readonly string[] {
    const { certFile, keyFile } = this.#files(certificate);
    const endpoints = `--endpoints=${members.map(({ clientUrl }) => clientUrl)}`;
    return [endpoints, `--cacert=${join(this.dir, "ca.crt")}`, `--cert=${certFile}`, `--key=${keyFile}`];
  }

  /** The flags of an operator who logs in with a password. */
  loginFlags(members: readonly DoctorMember[] = this.members): readonly string[] {
    return [...this.flags("nobody", members), `--user=root:${password}`];
  }

  /** Runs the doctor until it reports exactly `codes`, apart from good findings. */
  async diagnose(codes: readonly Finding["code"][], flags = this.loginFlags()): Promise<Diagnosis> {
    return diagnose(codes, flags, () => this.#logs());
  }

  run(finding: Finding): Promise<string> {
    return runAdvice(finding, this.dir);
  }

  /** Checks that the doctor has no complaint, that no write was lost, and that every member accepts writes. */
  async assertHealthy(): Promise<void> {
    await this.diagnose(this.members.length === 1 ? ["quorum.single"] : this.wasRepaired ? ["store.repaired"] : []);
    for (const member of this.members) {
      await using client = await this.connect([member]);
      assert.equal((await client.kv.get("writes"))?.value, String(this.#writes));
      await client.kv.put("writes", String(++this.#writes));
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const member of this.members) {
      await this.kill(member);
      member.volume.dispose();
    }
    await this.network.close();
    this.#pki[Symbol.dispose]();
  }
}

/** Runs a finding's command in a shell in `dir`, unchanged, and returns its output. */
export async function runAdvice({ advice }: Finding, dir: string): Promise<string> {
  assert(advice !== undefined, "the finding has no command");
  mkdirSync(join(dir, "bin"), { recursive: true });
  const script = `#!/bin/sh\nexec ${shellQuote(process.execPath)} ${shellQuote(quorateProgram)} "$@"\n`;
  writeFileSync(join(dir, "bin", "quorate"), script, { mode: 0o755 });
  // Stands in for the password prompt, which the commands of a sequence cannot share through a pipe.
  const login = advice.includes("--user=") ? { QUORATECTL_PASSWORD: password } : {};
  const env = { PATH: `${join(dir, "bin")}:${process.env["PATH"]}`, ...login };
  const { status, stdout, stderr } = await runProgram("sh", ["-c", advice], { env, cwd: dir, timeoutMs });
  assert.equal(status, 0, `${advice}\n${stdout}\n${stderr}`);
  return stdout.toString();
}

/** The findings of a doctor run, by code. */
export type Diagnosis = (code: Finding["code"]) => Finding;

/**
 * Runs the doctor until it reports exactly `codes`, apart from good findings. Members need time to notice a fault.
 *
 * @param logs Returns the members' logs, for the error message.
 * @param prepare Runs before each attempt.
 */
export async function diagnose(
  codes: readonly Finding["code"][],
  flags: readonly string[],
  logs: () => string,
  prepare?: () => Promise<void>,
): Promise<Diagnosis> {
  let findings: readonly Finding[] = [];
  let dialTimeoutMs = 2000;
  const isExpected = async (): Promise<boolean> => {
    await prepare?.();
    const env = { QUORATECTL_DIAL_TIMEOUT: `${dialTimeoutMs}ms` };
    const timeoutWarning = `A check got no response within ${dialTimeoutMs} ms (--dial-timeout).\n`;
    // A short timeout reports an outage sooner, but a busy machine needs a longer one.
    dialTimeoutMs = Math.min(20_000, Math.round(dialTimeoutMs * 1.5));
    const { status, stdout, stderr } = await runInProcess(["doctor", ...flags], { env });
    assert(!stdout.includes(password), "the output contains the password");
    const all = JSON.parse(stdout.toString()) as readonly Finding[];
    assert.equal(stderr, all.some(isTimeout) ? timeoutWarning : "");
    assert.equal(status, all.some(({ level }) => level === "problem") ? 1 : 0);
    findings = all.filter(({ level, code }) => level !== "good" && !loadCodes.includes(code));
    return String(findings.map(({ code }) => code).sort()) === String([...codes].sort());
  };
  await waitFor(`doctor reports [${codes}]`, isExpected, timeoutMs, 500).catch((error: Error) => {
    assert.fail(`${error.message}\n${findings.map(({ code, text }) => `${code}: ${text}`).join("\n")}\n${logs()}`);
  });
  return (code) => findings.find((finding) => finding.code === code) ?? assert.fail(`no finding ${code}`);
}
