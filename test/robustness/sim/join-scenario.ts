// Runs a cluster that manages its own membership: machines join, lose their data volumes and die, and the joining
// member or the leader crashes at each step. The ordinary faults and checks apply too.

import type { LogFields } from "../../../lib/log/logger.ts";
import type { SeededRandom } from "../../../lib/seeded-random.ts";
import {
  configuredSize,
  credentialPrefix,
  credentialSetting,
  joinerSetting,
  repairsSetting,
  sizeSetting,
} from "../../../server/core/replica/membership/records.ts";
import { credentialDigest } from "../../../server/core/state/cluster/member-id.ts";
import type { Command } from "../../../server/core/state/command.ts";
import { supportedFeatureVersions } from "../../../server/core/state/feature-version.ts";
import type { MemberCore } from "../../../server/member/core.ts";
import type { JoinStep } from "./probes.ts";
import { RepairFaults } from "./repair-faults.ts";
import { SimHost, type SimHostOptions } from "./sim-host.ts";
import { leaderOf, pick, type World } from "./world.ts";

export interface JoinScenarioOptions extends Pick<SimHostOptions, "world" | "random" | "addMember" | "fail"> {
  /** Whether members are corrupted instead of wiped; see repair-faults.ts. */
  readonly isRepairing: boolean;
  readonly log: (line: string) => void;
}

const urlOf = (name: string): string => `http://${name}:2380`;
const pollMs = 250;

function stepOf(command: Command): JoinStep | undefined {
  if (command.kind === "member-add") return "add the learner";
  if (command.kind === "member-promote") return "promote the learner";
  if (command.kind === "member-remove") return "remove a member";
  if (command.kind !== "setting") return undefined;
  if (command.value === undefined) return "delete a record";
  if (command.name === repairsSetting) return "record the grant";
  if (command.name === sizeSetting) return "raise the size";
  return command.name.startsWith(credentialPrefix) ? "record a credential" : "record the joiner";
}

export class JoinScenario {
  readonly #options: JoinScenarioOptions;
  readonly #world: World;
  readonly #random: SeededRandom;
  readonly #hosts: SimHost[] = [];
  /** Valid tokens. Each is the name of its host. */
  readonly #tokens = new Set<string>();
  /** The peer URLs, by ID, of the members that a leader has tried to remove without replacing them. */
  readonly #dismissed = new Map<bigint, string>();
  /** The flags of a StatefulSet: three initial members, a permanent token and no rejoin file. Otherwise one founder. */
  readonly #isStatic: boolean;
  readonly #isSecured: boolean;
  readonly #autoRemoveAfterMs: number;
  readonly #crashChance: number;
  readonly #size: number;
  readonly #repairs: RepairFaults | undefined;

  constructor(options: JoinScenarioOptions) {
    const { world, random } = options;
    this.#options = options;
    this.#world = world;
    this.#random = random;
    this.#isStatic = random.below(3) === 0;
    this.#isSecured = world.profile.hasAccounts || random.below(2) === 0;
    this.#autoRemoveAfterMs = options.isRepairing ? 0 : random.below(2) * 5 * world.profile.electionTimeoutMs;
    this.#crashChance = pick(random, [0.03, 0.1, 0.25]);
    this.#size = pick(random, options.isRepairing ? [2, 3, 3, 3, 4, 5, 5] : [3, 3, 4, 5]);
    if (options.isRepairing) this.#repairs = new RepairFaults(world, random.fork("repair"), this.#hosts, options.fail);
  }

  /** Starts the initial members. */
  bootstrap(): void {
    for (let count = this.#isStatic ? 3 : 1; count > 0; count--) this.#addHost();
  }

  get isServing(): boolean {
    return this.#hosts.every(({ member }) => member?.life?.isServing === true);
  }

  #addHost(): void {
    const { heartbeatIntervalMs, electionTimeoutMs, learners } = this.#world.profile;
    const name = `h${this.#hosts.length}`;
    const initialNames = this.#isStatic ? ["h0", "h1", "h2"] : [name];
    const contacts = this.#isStatic ? ["h0", "h1", "h2", "h3", "h4", "h5", "h6", "h7"].map(urlOf) : this.#urls();
    this.#tokens.add(name);
    const config = {
      name,
      dataDir: name,
      initialCluster: initialNames.map((each) => ({ name: each, peerUrls: [urlOf(each)] })),
      initialClusterState: "new",
      initialClusterToken: "sim",
      initialAdvertisePeerUrls: [urlOf(name)],
      ...(contacts.length > 0 && { join: { urls: contacts, token: this.#isSecured ? name : undefined } }),
      // The nemesis adds permanent learners, as `member add --learner` does.
      maxLearners: 1 + learners,
      autoRemoveAfterMs: this.#autoRemoveAfterMs,
      heartbeatIntervalMs,
      electionTimeoutMs,
    } as const;
    const host = new SimHost(config, {
      ...this.#options,
      random: this.#random.fork(name),
      hasRejoinFile: !this.#isStatic,
      hasTls: this.#isSecured,
      verifyToken: (token) => (this.#tokens.has(token) ? undefined : "the token was revoked"),
      hostAt: (url) => this.#hosts.find((each) => each.url === url),
      onStep: (at, step) => this.#onStep(at, step),
      wasDamaged: (member) => this.#repairs?.wasDamaged(member) === true,
      onSetAside: (at) => this.#repairs?.onSetAside(at),
      onOpened: (at, core) => this.#observe(at, core),
      log: (at, _level, message, fields) => this.#onLog(at, message, fields),
    });
    this.#hosts.push(host);
    host.start();
  }

  #urls(): string[] {
    return this.#hosts.map(({ url }) => url);
  }

  #live(): SimHost[] {
    return this.#hosts.filter(({ isDead }) => !isDead);
  }

  /** Injects faults until the fault phase ends. */
  async run(): Promise<void> {
    const { scheduler, isFaultPhase } = this.#world;
    const random = this.#random;
    while (isFaultPhase()) {
      if (this.#live().length < this.#size && random.below(3) === 0) this.#addHost();
      const host = pick(random, this.#live());
      if (this.#repairs === undefined && random.below(6) === 0 && this.#mayLose(host)) this.#lose(host);
      const isComplete = this.#hosts.length >= this.#size;
      if (this.#repairs && isComplete && random.below(20) === 0) this.#repairs.inject((each) => this.#mayLose(each));
      this.supervise();
      await scheduler.sleep(pollMs);
    }
  }

  #lose(host: SimHost): void {
    const { note, members, scheduler, profile } = this.#world;
    const random = this.#random;
    if (this.#autoRemoveAfterMs > 0 && host.member !== undefined && this.#hosts.length < 8 && random.below(3) === 0) {
      this.#options.log(`${host.config.name} dies`);
      host.wipe();
      host.isDead = true;
      this.#addHost();
      return;
    }
    if (host.config.join === undefined) note("founder wiped");
    else note(host.hasServed ? "member wiped" : "joining member wiped");
    host.wipe();
    host.start();
    if (random.below(3) > 0) return;
    note("wiped member started alone");
    for (const member of members.values()) {
      member.crash("power");
      scheduler.after(profile.electionTimeoutMs * (1 + random.next() * 3), () => member.start());
    }
  }

  /** Whether the cluster keeps a quorum without this machine's data, and the machine has a credential to return with. */
  #mayLose(host: SimHost): boolean {
    const { members } = this.#world;
    const leader = leaderOf(this.#world)?.core?.replica;
    if (leader === undefined) return false;
    if (host.member === undefined) return true;
    if (this.#isSecured && host.config.join === undefined && !this.#hasCredential(host)) return false;
    // A learner that has never served cannot be promoted.
    if (!host.hasServed) return true;
    const { confState } = leader.raftStatus();
    const { voters, learners } = confState;
    const isLost = (id: bigint): boolean => id === host.member?.id || members.get(id)?.isGone === true;
    const intact = voters.filter((id) => !isLost(id));
    const lost = [...voters, ...learners].filter(isLost).length;
    // With automatic removal, the removal of an intact voter may be pending too.
    if (intact.length <= lost || (lost > 1 && this.#autoRemoveAfterMs > 0)) return false;
    return intact.every((id) => members.get(id)?.core?.replica.raftStatus().confState.voters.join() === voters.join());
  }

  #hasCredential({ member, rejoinRecord, url }: SimHost): boolean {
    if (member === undefined || rejoinRecord === undefined) return false;
    const registered = leaderOf(this.#world)?.core?.replica.machine.settings.get(credentialSetting(member.id));
    return registered === credentialDigest(rejoinRecord.credential, [url]);
  }

  /** Does what is left to an operator, which never includes a membership command. */
  supervise(): void {
    this.#repairs?.poll();
    const members = leaderOf(this.#world)?.core?.replica.machine.members;
    for (const host of this.#live()) {
      const { name } = host.config;
      const { member } = host;
      // From here on, the member must heal with its rejoin credential alone.
      if (this.#hasCredential(host)) this.#tokens.delete(name);
      const dismissed = [...this.#dismissed].find(([id, url]) => url === host.url && members?.wasRemoved(id))?.[0];
      // A machine that has never joined knows only its --join URLs, so it needs others if they have all died.
      const isStranded =
        member === undefined &&
        host.rejoinRecord === undefined &&
        host.config.join?.urls.every((url) => this.#hosts.find((each) => each.url === url)?.isDead) === true;
      const needsNewFlags = isStranded || dismissed !== undefined;
      if (needsNewFlags) {
        // Removal revokes the credential, so a member that was taken for dead needs a new token.
        if (dismissed !== undefined) this.#dismissed.delete(dismissed);
        this.#tokens.add(name);
        host.config = { ...host.config, join: { urls: this.#urls(), token: this.#isSecured ? name : undefined } };
      }
      const isRemoved = member !== undefined && members?.wasRemoved(member.id) === true;
      if (isRemoved) host.wipe();
      else if (needsNewFlags) host.crash();
      if (isRemoved || needsNewFlags || !this.#world.isFaultPhase()) host.start();
    }
  }

  #onStep(host: SimHost, step: JoinStep): void {
    const { scheduler, isFaultPhase, note } = this.#world;
    const random = this.#random;
    // Disk operations and requests are much more frequent than proposals.
    const weight = step.startsWith("write") || step === "send a request" ? 0.2 : 1;
    if (!isFaultPhase() || random.next() >= this.#crashChance * weight) return;
    scheduler.after(random.next() ** 2 * 30, () => {
      if (!isFaultPhase()) return;
      note(`crash at: ${step}`);
      host.crash();
      scheduler.after(pick(random, [0, 50, 500, 3000]), () => host.start());
    });
  }

  /** Intercepts a member's proposals, to check them and to crash it while they are in flight. */
  #observe(host: SimHost, { replica }: MemberCore): void {
    const onPropose = (command: Command): void => {
      const step = stepOf(command);
      if (step !== undefined) this.#onStep(host, step);
      this.#checkProposal(host, command);
      if (command.kind !== "member-remove") return;
      const { members, settings } = replica.machine;
      const url = members.get(command.id)?.peerUrls.join() ?? "";
      const isReplaced = [...host.requests].some(
        (request) =>
          request.kind === "join" &&
          request.peerUrls.join() === url &&
          settings.get(joinerSetting(request.memberId)) !== undefined,
      );
      if (!isReplaced) this.#dismissed.set(command.id, url);
    };
    const proposeInternal = replica.proposeInternal.bind(replica);
    replica.proposeInternal = (command, ...rest) => {
      onPropose(command);
      return proposeInternal(command, ...rest);
    };
    const changeMembership = replica.changeMembership.bind(replica);
    replica.changeMembership = (command, principal, check) => {
      // The nemesis passes no check.
      if (check !== undefined) onPropose(command);
      return changeMembership(command, principal, check);
    };
  }

  #checkProposal(proposer: SimHost, command: Command): void {
    const { fail } = this.#options;
    if (command.kind === "member-add" && proposer.config.join === undefined && proposer.rejoinRecord === undefined)
      fail("the founder added a member before it had a rejoin file");
    if (command.kind !== "member-promote") return;
    const member = this.#world.members.get(command.id);
    const host = this.#hosts.find((each) => each.member === member);
    if (member === undefined || host?.hasServed === false) fail(`member ${command.id} is promoted before it caught up`);
    else if (host === undefined && !member.isGone) fail(`member ${command.id} is promoted, but did not use --join`);
  }

  #onLog(host: SimHost, message: string, fields: LogFields | undefined): void {
    const { note } = this.#world;
    this.#options.log(`${host.config.name}: ${message} ${JSON.stringify(fields ?? {})}`);
    const reason = String(fields?.["reason"]);
    this.#repairs?.onLog(host, message, reason);
    if (reason.includes("another member is joining")) note("join waited for the learner limit");
    if (reason.includes("no leader")) note("join waited for a quorum");
    const machine = host.member?.core?.replica.machine;
    if (message !== "removed a member" || machine === undefined) return;
    if (reason.includes("replaces it")) note("member replaced");
    else if (reason.includes("while joining")) note("abandoned learner evicted");
    else {
      note("dead member removed");
      const voters = machine.members.list().filter(({ isLearner }) => !isLearner).length;
      const size = configuredSize(machine.settings) ?? 0;
      if (this.#autoRemoveAfterMs === 0) this.#options.fail("a member was removed although that is disabled");
      if (voters < size) this.#options.fail(`automatic removal left ${voters} voters, but the size is ${size}`);
    }
  }

  /** Describes the first way in which the cluster has not healed yet. */
  missing(): string | undefined {
    const machine = leaderOf(this.#world)?.core?.replica.machine;
    if (machine === undefined) return "there is no leader";
    for (const host of this.#live()) {
      const { member, config } = host;
      if (member === undefined) return `${config.name} has not joined`;
      if (machine.members.get(member.id)?.isLearner !== false) return `${config.name} is not a voter`;
      if (!this.#isStatic && !this.#hasCredential(host)) return `${config.name} has no rejoin credential`;
    }
    if (machine.members.list().some(({ id }) => machine.settings.get(joinerSetting(id)) !== undefined))
      return "a member is still marked as joining";
    return this.#repairs?.missing();
  }

  /** Checks on the healed cluster that forged requests and copies of a running member change nothing. */
  async probe(): Promise<void> {
    const leader = this.#hosts.find(({ member }) => member !== undefined && member === leaderOf(this.#world));
    const victim = this.#live().find((host) => host !== leader);
    if (leader?.responder === undefined || victim === undefined) throw new Error("the healed cluster has no leader");
    const { respond } = leader.responder;
    const attempt = async (what: string, url: string, token?: string, credential?: string): Promise<void> => {
      const request = { memberId: 999n, peerUrls: [url], clusterId: 0n, token, credential };
      const { kind } = await respond({ kind: "join", ...request, maxFeatureVersion: supportedFeatureVersions.max });
      if (kind === "joined") throw new Error(`${what} joined`);
    };
    this.#tokens.add("valid");
    await attempt("a copy of a running member", victim.url, "valid");
    // Otherwise the remaining attempts would fail as copies of the victim, whatever else the leader checks.
    const unmark = victim.member?.core?.replica.health.markLeaving();
    await attempt("the replacement of a member that is still stopping", victim.url, "valid");
    if (this.#isSecured) {
      await attempt("a member without a credential", urlOf("intruder"));
      await attempt("a member with a revoked token", urlOf("intruder"), "revoked");
      await attempt(
        "a member with another's credential",
        urlOf("intruder"),
        undefined,
        victim.rejoinRecord?.credential,
      );
    }
    unmark?.();
  }
}
