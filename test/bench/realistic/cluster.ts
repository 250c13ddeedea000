// The servers of one run. They can use TLS and start from a copy of a loaded data directory.

import { closeSync, cpSync, fsyncSync, mkdtempSync, openSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { createAuthority, signLeaf } from "../../../server/pki/x509.ts";
import { dayMs, generateKeys, keyPem } from "../../../server/transport/tls/x509-library.ts";
import { freePorts } from "../../support/free-ports.ts";
import { ServerUnderTest } from "../../support/server-under-test.ts";
import { type BenchTarget, commonArgs, joinWithinMs } from "../target.ts";
import { Driver } from "./driver.ts";
import type { Figures, Mode } from "./results.ts";

/** The user that the driver's step `enable-auth` creates. */
export const credentials = { username: "bench", password: "bench-password" };

export interface Setup {
  readonly target: BenchTarget;
  readonly mode: Mode;
  /** A directory for this invocation. In secure mode, it holds the files of {@link writeCertificates}. */
  readonly workDir: string;
  readonly driverProgram: string;
}

export async function writeCertificates(directory: string): Promise<void> {
  const authority = await createAuthority("bench", Date.now());
  const { privateKey, publicKey } = generateKeys();
  const profile = { unit: "member", hosts: ["127.0.0.1"], ttlMs: dayMs } as const;
  writeFileSync(join(directory, "ca.pem"), authority.certificate.toString());
  writeFileSync(join(directory, "cert.pem"), await signLeaf(authority, publicKey, profile, Date.now()));
  writeFileSync(join(directory, "key.pem"), keyPem(privateKey));
}

function tlsArgs(directory: string): readonly string[] {
  const [ca, cert, key] = ["ca.pem", "cert.pem", "key.pem"].map((name) => join(directory, name));
  return [
    ...[`--cert-file=${cert}`, `--key-file=${key}`, `--peer-cert-file=${cert}`, `--peer-key-file=${key}`],
    ...[`--peer-trusted-ca-file=${ca}`, "--peer-client-cert-auth"],
  ];
}

/** Copies and syncs, so that the kernel does not write the copy back during a measurement. */
export function copyDurably(from: string, to: string): void {
  cpSync(from, to, { recursive: true });
  for (const name of readdirSync(to, { recursive: true, encoding: "utf8" })) {
    const descriptor = openSync(join(to, name), "r");
    fsyncSync(descriptor);
    closeSync(descriptor);
  }
}

export class Cluster implements AsyncDisposable {
  readonly members: readonly ServerUnderTest[];
  /** Undefined without TLS. */
  readonly caFile: string | undefined;
  readonly #setup: Setup;
  readonly #directory: string;
  #hasAuth = false;

  private constructor(setup: Setup, directory: string, members: readonly ServerUnderTest[]) {
    this.members = members;
    this.caFile = setup.mode === "secure" ? join(setup.workDir, "ca.pem") : undefined;
    this.#setup = setup;
    this.#directory = directory;
  }

  /** Starts no process. The first `size` members bootstrap the cluster, and `joiners` more can be added to it. */
  static async plan(setup: Setup, size: number, joiners = 0): Promise<Cluster> {
    const { target, mode, workDir } = setup;
    const directory = mkdtempSync(join(workDir, `${target.name}-`));
    const ports = await freePorts((size + joiners) * 2);
    const urlOf = (index: number): string => `${mode === "secure" ? "https" : "http"}://127.0.0.1:${ports[index]}`;
    const peers = Array.from({ length: size + joiners }, (_, i) => `m${i + 1}=${urlOf(i * 2 + 1)}`);
    const members = peers.map((_, i) => {
      const name = `m${i + 1}`;
      const state = `--initial-cluster-state=${i < size ? "new" : "existing"}`;
      const args = [...commonArgs, state, ...(mode === "secure" ? tlsArgs(workDir) : [])];
      const options = { dataDir: join(directory, name), args, startTimeoutMs: joinWithinMs };
      const initialCluster = peers.slice(0, Math.max(size, i + 1)).join(",");
      const plan = { name, clientUrl: urlOf(i * 2), peerUrl: urlOf(i * 2 + 1), initialCluster };
      return new ServerUnderTest(target.kind, target.program, target.programArgs, options, plan);
    });
    return new Cluster(setup, directory, members);
  }

  /** Enables auth in secure mode. */
  async secure(): Promise<void> {
    if (this.#setup.mode !== "secure") return;
    await this.step("enable-auth", [], this.members.slice(0, 1));
    this.#hasAuth = true;
  }

  /** Starts the driver with connections to `members`. It reports the CPU time and memory of all started members. */
  drive(args: readonly string[], members = this.members): Driver {
    return new Driver(this.#setup.driverProgram, [
      `-endpoints=${members.map(({ endpoint }) => endpoint).join(",")}`,
      `-pids=${this.members.flatMap(({ pid }) => pid ?? []).join(",")}`,
      `-cacert=${this.caFile ?? ""}`,
      `-auth=${this.#hasAuth}`,
      ...args,
    ]);
  }

  /** Runs one step of the driver. */
  async step(name: string, flags: readonly string[] = [], members = this.members): Promise<Figures> {
    return (await this.drive([...flags, name], members).finish()).get(name)!;
  }

  async leader(): Promise<ServerUnderTest> {
    return this.members[(await this.step("status"))["leader"]!]!;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.members.map((member) => member.kill()));
    rmSync(this.#directory, { recursive: true, force: true });
  }
}
