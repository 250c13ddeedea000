// A simulated machine with fixed flags. While its data directory has no identity, it runs the production join code. It
// then runs a `SimMember` under the ID that it received, with the production join handler and autopilot.

import type { StructuredLogger } from "../../../lib/log/logger.ts";
import type { SeededRandom } from "../../../lib/seeded-random.ts";
import { isCorruption } from "../../../server/core/replica/maintenance/corruption-handler.ts";
import type { NewMemberRequest, NewMemberResponse } from "../../../server/core/replica/membership/join-protocol.ts";
import { supportedFeatureVersions } from "../../../server/core/state/feature-version.ts";
import { isSegmentName } from "../../../server/core/wal/segment.ts";
import { type RejoinFile, type RejoinRecord, readRejoinFile } from "../../../server/lifecycle/bootstrap/rejoin-file.ts";
import type { Identity } from "../../../server/lifecycle/datadir/identity.ts";
import { isQuarantined, quarantinePathOf } from "../../../server/lifecycle/datadir/quarantine.ts";
import { defaultWalDir } from "../../../server/lifecycle/datadir/wal-dir.ts";
import { Membership, type MembershipOptions } from "../../../server/lifecycle/membership.ts";
import { type CarryOutOptions, carryOutStart, type StartNetwork } from "../../../server/lifecycle/start.ts";
import { FeatureVersionMonitor } from "../../../server/member/feature-version-monitor.ts";
import { MemoryDisk } from "../../../server/testing/memory-disk.ts";
import type { JoinStep } from "./probes.ts";
import { type Extension, memberDir, type SimMember, type SimMemberOptions } from "./sim-member.ts";
import { SimProcess } from "./sim-process.ts";
import type { World } from "./world.ts";

export type HostConfig = MembershipOptions["config"];

export interface SimHostOptions extends Pick<MembershipOptions, "hasTls" | "verifyToken"> {
  readonly world: World;
  readonly random: SeededRandom;
  readonly hasRejoinFile: boolean;
  readonly hostAt: (url: string) => SimHost | undefined;
  readonly addMember: (id: bigint, installed: NonNullable<SimMemberOptions["installed"]>) => SimMember;
  /** Called when a step begins, so that a crash can be scheduled during it. */
  readonly onStep: (host: SimHost, step: JoinStep) => void;
  readonly wasDamaged: (member: SimMember) => boolean;
  /** Called when a host has been granted its repair. */
  readonly onSetAside: (host: SimHost) => void;
  readonly onOpened: (host: SimHost, core: Parameters<Extension>[0]["core"]) => void;
  readonly log: (host: SimHost, ...line: Parameters<StructuredLogger["log"]>) => void;
  readonly fail: (what: string, cause?: unknown) => void;
}

type Responder = { readonly process: SimProcess; respond(request: NewMemberRequest): Promise<NewMemberResponse> };

const requestTimeoutMs = 3000;
const rejoinPath = "/state/rejoin.json";

export class SimHost {
  config: HostConfig;
  /** The member on the current data directory. Undefined until that has an identity. */
  member: SimMember | undefined;
  /** Whether that member has ever served clients. */
  hasServed = false;
  /** The machine is lost permanently. */
  isDead = false;
  /** Its data volume has no space for a second store. */
  isDiskSmall = false;
  /** The requests that its member is handling. */
  readonly requests = new Set<NewMemberRequest>();
  readonly #options: SimHostOptions;
  /** The process that runs while there is no member. */
  #process: SimProcess | undefined;
  #responder: Responder | undefined;
  #dataDisk: MemoryDisk;
  /** Holds the rejoin file. */
  #stateDisk: MemoryDisk;
  #hadIdentity = false;
  /** The store is not on the simulated disk, so its loss is recorded here until the next member is installed. */
  #isStoreMissing = false;
  /** The corrupt member, until its data is set aside. */
  #quarantined: SimMember | undefined;

  constructor(config: HostConfig, options: SimHostOptions) {
    this.config = config;
    this.#options = options;
    this.#dataDisk = new MemoryDisk(this.#diskOptions("write the identity"));
    this.#stateDisk = new MemoryDisk(this.#diskOptions("write the rejoin file"));
  }

  get url(): string {
    return this.config.initialAdvertisePeerUrls.join();
  }

  get rejoinRecord(): RejoinRecord | undefined {
    return readRejoinFile({ disk: this.#stateDisk, path: rejoinPath, isDefault: false });
  }

  #diskOptions(step: JoinStep): ConstructorParameters<typeof MemoryDisk>[0] {
    const { random, onStep } = this.#options;
    return {
      random,
      schedule: (operation, complete) => {
        if (operation.path.endsWith("/previous")) onStep(this, "set the data aside");
        else onStep(this, step);
        (this.#process ?? this.member?.life?.process)?.input(random.next() * 5, complete);
      },
    };
  }

  /** Discards the pending writes of the previous process, and returns the rejoin file for the next one. */
  #openRejoinFile(): RejoinFile | undefined {
    this.#stateDisk = this.#stateDisk.crash(this.#diskOptions("write the rejoin file"));
    return this.#options.hasRejoinFile ? { disk: this.#stateDisk, path: rejoinPath, isDefault: true } : undefined;
  }

  start(): void {
    if (this.isDead || this.#process !== undefined) return;
    if (this.member !== undefined) {
      this.member.start();
      return;
    }
    const { world, random, fail } = this.#options;
    const onUncaught = (error: unknown): void => {
      // The repair was rejected, which leaves the data in place for an operator.
      if (String(error).includes("failed to repair this member")) this.crash();
      else fail(`${this.config.name} failed to join`, error);
    };
    const process = new SimProcess({ scheduler: world.scheduler, rate: 1, startMs: 0, random, onUncaught });
    this.#process = process;
    this.#loadIdentity(process).then((identity) => this.#install(process, identity), onUncaught);
  }

  crash(): void {
    this.member?.crash("power");
    if (this.#process === undefined) return;
    this.#process.kill();
    this.#process = undefined;
    this.#dataDisk = this.#dataDisk.crash(this.#diskOptions("write the identity"));
  }

  /** Stops the machine and replaces its data volume with an empty one. */
  wipe(): void {
    this.crash();
    if (this.member !== undefined) this.member.isGone = true;
    this.member = undefined;
    this.hasServed = false;
    this.#dataDisk = new MemoryDisk(this.#diskOptions("write the identity"));
  }

  /** Hands the data directory of a member that has quarantined it to the repair code. */
  #onMemberFailed(member: SimMember, error: unknown): boolean {
    const { world, wasDamaged, onStep } = this.#options;
    if (!wasDamaged(member) || !(isCorruption(error) || isQuarantined(member.disk, memberDir))) return false;
    member.crash("kill");
    onStep(this, "stop for corruption");
    if (isQuarantined(member.disk, memberDir)) this.#holdForRepair(member);
    world.scheduler.after(100, () => this.start());
    return true;
  }

  #holdForRepair(member: SimMember): void {
    member.isHeldDown = true;
    this.member = undefined;
    this.#quarantined = member;
    this.#dataDisk = member.disk.copy(this.#diskOptions("write the identity"));
  }

  /** Stops the machine, and deletes its member's store or WAL segments. */
  loseFiles(member: SimMember, loss: "store" | "WAL"): void {
    this.crash();
    member.loss = loss;
    this.#isStoreMissing = loss === "store";
    const walDir = defaultWalDir(memberDir);
    if (loss === "WAL")
      for (const name of member.disk.list(walDir).filter(isSegmentName)) member.disk.remove(`${walDir}/${name}`);
    this.#holdForRepair(member);
  }

  /** Lets a corrupt member start as it is. Returns false if there is none, or if its data has been set aside. */
  liftQuarantine(): boolean {
    const member = this.#quarantined;
    if (member === undefined || member.damagedAfter !== undefined || member.loss !== undefined) return false;
    this.crash();
    this.#quarantined = undefined;
    this.member = member;
    member.disk.remove(quarantinePathOf(memberDir));
    member.isHeldDown = false;
    return true;
  }

  #onGranted(): void {
    if (this.#quarantined !== undefined) this.#quarantined.isGone = true;
    this.#quarantined = undefined;
    this.hasServed = false;
    this.#options.onSetAside(this);
  }

  async #loadIdentity(process: SimProcess): Promise<Identity> {
    const disk = this.#dataDisk;
    const flags = { forceNewCluster: false, listenClientUrls: [], listenClientHttpUrls: [], listenPeerUrls: [] };
    const options: CarryOutOptions = {
      config: { ...this.config, ...flags },
      disk,
      dir: memberDir,
      rejoinFile: this.#openRejoinFile(),
      hasStore: () => (this.#isStoreMissing ? false : undefined),
      randomId: () => this.#randomId(),
      clock: process.clock,
      logger: this.#logger(),
      signal: new AbortController().signal,
    };
    const network: StartNetwork = {
      send: async (url, request) => {
        const sent = request.kind === "repair" && this.isDiskSmall ? { ...request, freeBytes: 1000 } : request;
        const response = await this.#send(process, url, sent);
        if ("isCopy" in response) this.#options.fail(`${this.config.name} was mistaken for a copy`);
        if (response.kind === "granted") this.#onGranted();
        return response;
      },
      fetchCluster: async () => undefined,
      listen: async (respond) => {
        this.#responder = { process, respond: async (request) => respond(request) };
        return async () => {
          this.#responder = undefined;
        };
      },
      listenForFormerPeers: async () => false,
      onWait: async () => undefined,
    };
    disk.makeDir(memberDir);
    await disk.syncDir("/");
    return (await carryOutStart(options, async () => network)).identity;
  }

  #install(process: SimProcess, identity: Identity): void {
    if (process.isDead) return;
    process.kill();
    this.#process = undefined;
    if (this.#hadIdentity && identity.initialMembers.length > 0) {
      this.#options.fail(`${this.config.name} bootstrapped a second time, which starts a second history`);
      return;
    }
    this.#hadIdentity = true;
    this.#isStoreMissing = false;
    const extend: Extension = (context) => this.#extend(context, identity);
    const onFailed = (error: unknown): boolean => this.#onMemberFailed(member, error);
    const member = this.#options.addMember(identity.memberId, { identity, disk: this.#dataDisk, extend, onFailed });
    this.member = member;
  }

  /** Does for a member what server.ts does. */
  #extend({ core, process, onFailed }: Parameters<Extension>[0], { clusterId }: Identity): ReturnType<Extension> {
    const shared = { clock: process.clock, logger: this.#logger(), onFailed };
    const membership = new Membership({
      ...this.#options,
      ...shared,
      config: this.config,
      core,
      dirs: { disk: (this.member as SimMember).disk, dir: memberDir },
      clusterId,
      rejoinFile: this.#openRejoinFile(),
      checkPeerUrls: async () => undefined,
      randomId: () => this.#randomId(),
    });
    const { max } = supportedFeatureVersions;
    const record = async (): Promise<void> => undefined;
    const { replica } = core;
    const versions = new FeatureVersionMonitor({
      ...shared,
      replica,
      maxVersion: max,
      maxVersionOf: () => max,
      record,
    });
    this.requests.clear();
    const respond = (request: NewMemberRequest): Promise<NewMemberResponse> => {
      const copy = { ...request };
      this.requests.add(copy);
      return membership.handle(request).finally(() => this.requests.delete(copy));
    };
    this.#responder = { process, respond };
    this.#options.onOpened(this, core);
    return {
      start: async () => {
        this.hasServed = true;
        await versions.start();
        membership.start();
      },
      close: async () => {
        await Promise.all([membership.close(), versions.close()]);
      },
    };
  }

  /** The process that listens on the peer URL, if any. */
  get responder(): Responder | undefined {
    return this.#responder?.process.isDead === false ? this.#responder : undefined;
  }

  /** The request and the response may each be lost, delayed or duplicated. */
  #send(process: SimProcess, url: string, request: NewMemberRequest): Promise<NewMemberResponse> {
    const { world, hostAt, onStep, fail } = this.#options;
    const { network } = world;
    return new Promise((resolve, reject) => {
      const responder = hostAt(url)?.responder;
      if (responder === undefined) {
        process.input(network.delayMs(), () => reject(new Error("connection refused")));
        return;
      }
      onStep(this, "send a request");
      process.clock.setTimer(requestTimeoutMs, () => reject(new Error("timed out")));
      const reply = (response: NewMemberResponse): void => {
        if (response.kind === "joined") onStep(this, "receive the new ID");
        for (const delayMs of network.fate(0n, 0n)) process.input(delayMs, () => resolve(response));
      };
      const handle = (): void => void responder.respond(request).then(reply, (error) => fail(`${url} threw`, error));
      for (const delayMs of network.fate(0n, 0n)) responder.process.input(delayMs, handle);
    });
  }

  #randomId(): bigint {
    return BigInt(this.#options.random.below(2 ** 32)) + 1000n;
  }

  #logger(): StructuredLogger {
    const logger: StructuredLogger = { log: (...line) => this.#options.log(this, ...line), child: () => logger };
    return logger;
  }
}
