// Clusters of each kind in this process, on real LMDB and sockets. A machine is a directory that can be copied.
import assert from "node:assert/strict";
import { cpSync, existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { systemDisk } from "../../../lib/files/system-disk.ts";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { credentialSetting } from "../../../server/core/replica/membership/records.ts";
import { quarantineDamaged } from "../../../server/lifecycle/datadir/quarantine.ts";
import { startWithRepairs } from "../../../server/lifecycle/restart.ts";
import { systemEnv } from "../../../server/lifecycle/system-env.ts";
import { caKeyFileOf } from "../../../server/pki/pki-paths.ts";
import { type OpenMember, startMemberOn } from "../../../server/server.ts";
import { resolveConfig } from "../../../tools/cli/serve/resolve-config.ts";
import { freeUrls, type MemberUrls, memberFlags } from "../../support/members.ts";
import { waitFor } from "../../support/wait.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import { findUnlisted } from "./unlisted-files.ts";

export const kinds = ["init", "join", "static"] as const;
export type Kind = (typeof kinds)[number];
export const electionTimeoutMs = 500;

export class Machine {
  readonly name: string;
  readonly home: string;
  advertised: MemberUrls;
  listening: MemberUrls;
  flags: readonly string[] = [];
  isInit = false;
  /** The log of the current start, including its failure. */
  log = "";
  member: OpenMember | undefined;
  readonly #kind: Kind;
  #stopped = new AbortController();
  #starting: Promise<void> | undefined;

  constructor(kind: Kind, name: string, home: string, urls: MemberUrls) {
    this.#kind = kind;
    this.name = name;
    this.home = home;
    this.advertised = urls;
    this.listening = urls;
  }

  get dataDir(): string {
    return join(this.home, "data");
  }

  get hasCaKeys(): boolean {
    return existsSync(caKeyFileOf(`${this.dataDir}.pki`, "peer"));
  }

  /** Resolves when the member serves, has failed or was stopped. */
  start(): Promise<void> {
    this.log = "";
    this.#stopped = new AbortController();
    this.#starting = this.#start().catch((error: unknown) => this.#onFailed(error));
    return this.#starting;
  }

  async #start(): Promise<void> {
    const { name, dataDir, advertised, listening } = this;
    const listen = { listenClientUrl: listening.clientUrl, listenPeerUrl: listening.peerUrl };
    const flags = [
      ...memberFlags({ name, dataDir, ...advertised, ...listen }),
      ...["--heartbeat-interval=50", `--election-timeout=${electionTimeoutMs}`, "--bcrypt-cost=4"],
      this.#kind === "init" ? `--pki-dir=${dataDir}.pki` : `--rejoin-file=${join(this.home, "rejoin.json")}`,
      ...this.flags,
    ];
    const resolved = await resolveConfig(flags, {}, this.isInit);
    assert(resolved.kind === "config", JSON.stringify(resolved));
    const logger: StructuredLogger = {
      log: (level, message, fields = {}) => {
        const values = Object.entries(fields).map(([key, value]) => ` ${key}=${value}`);
        if (level !== "debug") this.log += `${message}${values.join("")}\n`;
      },
      child: () => logger,
    };
    const env = { ...systemEnv, hasOwnProcess: false };
    this.member = await startWithRepairs((hooks) => startMemberOn(env, resolved.config.member, { logger, ...hooks }), {
      onFailed: (error) => this.#onFailed(error),
      signal: this.#stopped.signal,
    });
  }

  #onFailed(error: unknown): void {
    if (!this.#stopped.signal.aborted) this.log += `FAILED ${error}\n`;
  }

  async stop(): Promise<void> {
    this.#stopped.abort();
    await this.#starting;
    const { member } = this;
    this.member = undefined;
    await member?.close();
  }

  /** Fails with the log if it does not match in time. */
  async untilLog(pattern: RegExp): Promise<void> {
    await waitFor("it is logged", () => pattern.test(this.log) || this.log.includes("FAILED"), 60_000).catch(
      () => undefined,
    );
    assert.match(this.log, pattern);
  }

  wipe(): void {
    rmSync(this.dataDir, { recursive: true });
  }

  quarantine(): Promise<void> {
    return quarantineDamaged(systemDisk, join(this.dataDir, "member"), { cause: "a page is corrupt", isUsable: true });
  }

  /** Advertises the addresses that it listens on. */
  advertiseOwnUrls(): void {
    this.advertised = this.listening;
    this.flags = this.flags.filter((flag) => !flag.startsWith("--initial-cluster="));
  }

  run(...args: string[]): ReturnType<typeof runInProcess> {
    const pki = this.#kind === "init" ? [`--pki-dir=${this.dataDir}.pki`] : [];
    return runInProcess([`--endpoints=${this.listening.clientUrl}`, ...pki, ...args]);
  }

  /** Returns the output of a command that must succeed. */
  async cli(...args: string[]): Promise<string> {
    const { status, stdout, stderr } = await this.run(...args);
    assert.equal(status, 0, stderr);
    return stdout.toString();
  }
}

export class Machines implements AsyncDisposable {
  readonly originals: Machine[] = [];
  readonly #kind: Kind;
  readonly #dir = mkdtempSync(join(tmpdir(), "quorate-test-"));
  readonly #all: Machine[] = [];

  constructor(kind: Kind) {
    this.#kind = kind;
  }

  /** Starts three voters. No token stays in their flags. */
  async start(): Promise<void> {
    const { originals } = this;
    for (const name of ["m1", "m2", "m3"]) originals.push(await this.#create(name));
    const [founder, ...others] = originals as [Machine, ...Machine[]];
    if (this.#kind === "static") {
      const list = originals.map(({ name, advertised }) => `${name}=${advertised.peerUrl}`);
      for (const machine of originals) machine.flags = [`--initial-cluster=${list}`];
      await Promise.all(originals.map((machine) => machine.start()));
    } else {
      founder.isInit = this.#kind === "init";
      await founder.start();
      const joinFlag = `--join=${founder.advertised.peerUrl}`;
      for (const machine of others) {
        machine.flags = founder.isInit ? [joinFlag, `--token=${founder.member!.joinToken}`] : [joinFlag];
        await machine.start();
        machine.flags = [joinFlag];
      }
      founder.isInit = false;
    }
    await this.untilVoters(originals);
  }

  async #create(name: string): Promise<Machine> {
    const urls = await freeUrls(this.#kind === "init" ? "https" : "http");
    const machine = new Machine(this.#kind, name, join(this.#dir, `${this.#all.length}`), urls);
    this.#all.push(machine);
    return machine;
  }

  /** Returns a machine with the files and flags of a stopped one, which listens at other addresses. */
  async copy(original: Machine): Promise<Machine> {
    const copy = await this.#create(original.name);
    cpSync(original.home, copy.home, { recursive: true });
    copy.advertised = original.advertised;
    copy.flags = original.flags;
    return copy;
  }

  /** Returns the flags with which a machine joins as an additional member. */
  async tokenFlags(): Promise<string[]> {
    const { token } = JSON.parse(await (await this.leader()).cli("token", "create"));
    return [`--join=${this.originals.map(({ advertised }) => advertised.peerUrl)}`, `--token=${token}`];
  }

  async leader(): Promise<Machine> {
    const find = () => this.#all.find(({ member }) => member?.replica.roleState.role === "leader");
    await waitFor("there is a leader", () => find() !== undefined);
    return find()!;
  }

  async follower(): Promise<Machine> {
    const leader = await this.leader();
    return this.originals.find((machine) => machine !== leader)!;
  }

  /** Waits until exactly these machines are members, all vote, and each has registered its rejoin credential. */
  async untilVoters(machines: readonly Machine[]): Promise<void> {
    const isSettled = ({ member }: Machine): boolean => {
      if (member === undefined) return false;
      const { members, settings } = member.replica.machine;
      const isReady = (id: bigint) => members.get(id)?.isLearner === false && settings.get(credentialSetting(id));
      return (
        members.list().length === machines.length && machines.every((each) => isReady(each.member?.memberId ?? 0n))
      );
    };
    const hasRejoinFile = ({ dataDir }: Machine): boolean => existsSync(join(dataDir, "member", "rejoin.json"));
    await waitFor("all are voters", () => machines.every(isSettled) && machines.every(hasRejoinFile), 60_000).catch(
      (error: unknown) => assert.fail([error, ...machines.map(({ log }) => log.slice(-1500))].join("\n\n")),
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#all.map((machine) => machine.stop()));
    const unlisted = this.#all.flatMap((machine) => findUnlisted(machine));
    rmSync(this.#dir, { recursive: true, force: true });
    assert.deepEqual(unlisted, []);
  }
}
