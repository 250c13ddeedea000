// Handles join requests on the leader. A join is a sequence of idempotent steps: record the new ID, remove the member
// that it replaces, add it as a learner. The joining member repeats its request until the last step has been applied.

import type { StructuredLogger } from "../../../../lib/log/logger.ts";
import type { Member } from "../../state/cluster/member-codec.ts";
import { credentialDigest } from "../../state/cluster/member-id.ts";
import { StateError } from "../../state/errors.ts";
import { ReplicaError } from "../errors.ts";
import type { Replica } from "../replica.ts";
import type { Autopilot } from "./autopilot.ts";
import type { JoinRequest, NewMemberResponse, RepairRequest } from "./join-protocol.ts";
import { areSameUrls } from "./peer-urls.ts";
import {
  configuredSize,
  credentialPrefix,
  credentialSetting,
  joinerSetting,
  memberIdOfSetting,
  putSetting,
  raiseSize,
} from "./records.ts";
import type { RepairHandler } from "./repair-handler.ts";

export interface JoinHandlerOptions {
  readonly replica: Replica;
  readonly autopilot: Autopilot;
  readonly repairs: RepairHandler;
  readonly clusterId: bigint;
  readonly maxLearners: number;
  readonly electionTimeoutMs: number;
  /** Whether this member uses TLS for clients or peers. Joining then requires a credential, as it does with auth. */
  readonly hasTls: boolean;
  /** Returns the reason why a join token is invalid, or undefined if it is valid. */
  readonly verifyToken: (token: string) => string | undefined;
  /** Records that a request is about to succeed with its token. Returns the reason why it must not, if any. */
  readonly onTokenUsed?: ((request: JoinRequest) => Promise<string | undefined>) | undefined;
  /** Returns the reason why a member at these URLs could not exchange messages with the others, if any. */
  readonly checkPeerUrls: (peerUrls: readonly string[]) => Promise<string | undefined>;
  /** Whether a member of this cluster responds at a peer URL. Only if it is set may a member rejoin at a new address. */
  readonly isReachable?: ((peerUrl: string) => Promise<boolean>) | undefined;
  /** Called before a member is added. Returns the reason why the cluster must not grow yet, if any. */
  readonly beforeAdd: (peerUrls: readonly string[]) => Promise<string | undefined>;
  readonly logger: StructuredLogger;
}

/** Election timeouts for which a member must be unreachable before it is replaced, or loses its place as a learner. */
const unreachableTimeouts = { replace: 3, evict: 30 } as const;

type LeaderRequest = JoinRequest | RepairRequest;

const wait = (reason: string): NewMemberResponse => ({ kind: "wait", reason });
const rejected = (reason: string): NewMemberResponse => ({ kind: "rejected", reason });

function copyReason(original: Member | undefined): string {
  const member = original === undefined ? "a member" : `member ${original.id.toString(16)}`;
  const remedy = "To add it as another member, give it other peer URLs, an empty data directory, --join and a token";
  return `it is a copy of ${member}, which was running when the copy asked to replace it. ${remedy}`;
}

export class JoinHandler {
  readonly #options: JoinHandlerOptions;

  constructor(options: JoinHandlerOptions) {
    this.#options = options;
  }

  /** Expected failures are returned as responses. */
  async handle(request: LeaderRequest): Promise<NewMemberResponse> {
    const { replica } = this.#options;
    // Only the leader can verify a token.
    const mismatch = request.token === undefined ? this.#clusterMismatch(request) : undefined;
    if (mismatch !== undefined) return wait(mismatch);
    try {
      // Revocations and removals that were acknowledged must be visible. This also proves that there is a quorum.
      if (replica.roleState.role === "leader") await replica.readBarrier();
      return replica.roleState.role === "leader" ? await this.#handleAsLeader(request) : this.#redirect();
    } catch (error) {
      if (!(error instanceof ReplicaError || error instanceof StateError)) throw error;
      return wait(`the leader failed to change the membership: ${error.code}`);
    }
  }

  /**
   * Returns the reason why a former member of another cluster must not join this one, if any. A valid token shows that
   * the operator wants it to, as after a restore.
   */
  #clusterMismatch({ clusterId: formerId, token }: LeaderRequest): string | undefined {
    const { clusterId, verifyToken } = this.#options;
    if (formerId === 0n || formerId === clusterId) return undefined;
    // The joining member logs the remedies, because only it knows its files.
    const mismatch = `it belongs to cluster ${clusterId.toString(16)}, not ${formerId.toString(16)}`;
    if (token === undefined) return mismatch;
    const denial = verifyToken(token);
    return denial && `${mismatch}; ${denial}`;
  }

  #redirect(): NewMemberResponse {
    const { machine, roleState } = this.#options.replica;
    const leader = roleState.leader === undefined ? undefined : machine.members.get(roleState.leader);
    if (leader !== undefined) return { kind: "redirect", peerUrls: leader.peerUrls };
    return wait("the cluster has no leader; a majority of its voting members must be running with their data");
  }

  async #handleAsLeader(request: LeaderRequest): Promise<NewMemberResponse> {
    const { replica, verifyToken } = this.#options;
    const { memberId, peerUrls, credential, token } = request;
    const mismatch = this.#clusterMismatch(request);
    if (mismatch !== undefined) return wait(mismatch);
    const hasNewId = request.kind === "join" && !request.isMoveCheck;
    const member = replica.machine.members.get(memberId);
    // An earlier request succeeded. This needs no credential, because any peer may fetch the member list.
    if (hasNewId && member !== undefined) return this.#joined();
    // This precedes the other checks, because a copy may pass those later, while its original is restarting.
    const original = hasNewId ? this.#originalOf(request) : member;
    const isCopy = request.isCopy || (original !== undefined && (await replica.health.isRunning(original.id)));
    if (replica.roleState.role !== "leader") return this.#redirect();
    if (!isCopy) return this.#admit(request);
    // At other peer URLs, a copy is an additional member if it was given a token or has no rejoin file.
    const isIntended = credential === undefined || (token !== undefined && verifyToken(token) === undefined);
    const isAdditional = hasNewId && isIntended && this.#membersAt(peerUrls).length === 0;
    const response = isAdditional
      ? await this.#admit({ ...request, credential: undefined })
      : wait(copyReason(original));
    return "reason" in response ? { ...response, isCopy } : response;
  }

  /** Returns the member that a join would replace, or else the one whose rejoin file its sender has. */
  #originalOf(request: JoinRequest): Member | undefined {
    return this.#movedMember(request) ?? this.#membersAt(request.peerUrls)[0] ?? this.#credentialHolder(request);
  }

  async #admit(request: LeaderRequest): Promise<NewMemberResponse> {
    const { replica, autopilot, checkPeerUrls, logger } = this.#options;
    const { members, featureVersion } = replica.machine;
    const { memberId, peerUrls } = request;
    if (request.kind === "join" && request.isMoveCheck) return this.#checkMove(request);
    if (members.wasRemoved(memberId)) return { kind: "id-unavailable" };
    if (featureVersion > request.maxFeatureVersion)
      return rejected(`the cluster is at feature version ${featureVersion}, which this member does not accept`);
    const denial = this.#authenticate(request);
    if (denial !== undefined) {
      logger.log("warn", "rejected a join request", {
        audit: "member.join",
        outcome: "denied",
        address: request.address,
        "peer-urls": peerUrls,
        reason: denial,
      });
      return this.#membersAt(peerUrls).length > 0 ? wait(denial) : rejected(denial);
    }
    const problem = await checkPeerUrls(peerUrls);
    if (problem !== undefined) return rejected(problem);
    // A repair passes the same checks, so that the join after it can succeed.
    if (request.kind === "repair") return this.#options.repairs.handle(request);
    return (await autopilot.exclusively(() => this.#add(request))) ?? wait("another membership change is in progress");
  }

  /** A member sets its data aside after this check, so it covers everything that could keep it from joining. */
  async #checkMove(request: JoinRequest): Promise<NewMemberResponse> {
    const { replica, autopilot, checkPeerUrls, isReachable } = this.#options;
    const { members, settings } = replica.machine;
    const { memberId, peerUrls } = request;
    if (this.#movedMember(request)?.id !== memberId)
      return wait("its rejoin credential is not valid for a move; run `quorate doctor` on another member");
    if (members.get(memberId)?.isLearner && settings.get(joinerSetting(memberId)) === undefined)
      return wait("it was added as a learner, and its replacement would vote; run `quorate doctor` on another member");
    const problem = await checkPeerUrls(peerUrls);
    if (problem !== undefined) return wait(problem);
    if (!(await Promise.all(peerUrls.map(isReachable!))).includes(true))
      return wait(`the leader failed to connect to ${peerUrls.join()}; check the address and the firewall`);
    const check = async (): Promise<NewMemberResponse> =>
      (await this.#findObstacle(request, this.#movedMember(request))) ?? { kind: "granted" };
    return (await autopilot.exclusively(check)) ?? wait("another membership change is in progress");
  }

  /** Returns the member whose credential the request has, if that member is registered at other peer URLs. */
  #movedMember(request: LeaderRequest): Member | undefined {
    const holder = this.#options.isReachable && this.#credentialHolder(request);
    return holder === undefined || areSameUrls(holder.peerUrls, request.peerUrls) ? undefined : holder;
  }

  #credentialHolder({ credential }: LeaderRequest): Member | undefined {
    const { members, settings } = this.#options.replica.machine;
    if (credential === undefined) return undefined;
    const isHolder = (member: Member): boolean =>
      settings.get(credentialSetting(member.id)) === credentialDigest(credential, member.peerUrls);
    return members.list().find(isHolder);
  }

  /** Returns the reason for denying the request, if any. */
  #authenticate(request: LeaderRequest): string | undefined {
    const { replica, hasTls, verifyToken } = this.#options;
    if (this.#validDigest(request) !== undefined) return undefined;
    if (request.token !== undefined) return verifyToken(request.token);
    // Without auth and TLS, a host that reaches the peer port can already send Raft messages.
    if (!hasTls && !replica.machine.auth.isEnabled) return undefined;
    const cause =
      request.credential === undefined ? "the cluster uses auth or TLS" : "the rejoin credential was revoked";
    return `${cause}; create a join token with \`quorate token create\` and start with --join and --token`;
  }

  /** Returns the digest of the request's rejoin credential if it is valid. Removing a member revokes its credential. */
  #validDigest(request: LeaderRequest): string | undefined {
    const { credential, peerUrls } = request;
    if (credential === undefined) return undefined;
    const digest = credentialDigest(credential, peerUrls);
    const moved = this.#movedMember(request);
    // A repair identifies its member by the peer URLs, which could be those of any other member.
    if (moved !== undefined && (request.kind === "join" || request.memberId === moved.id)) return digest;
    const { members } = this.#options.replica.machine;
    return this.#holdersOf(digest).some((id) => !members.wasRemoved(id)) ? digest : undefined;
  }

  #holdersOf(digest: string): bigint[] {
    const records = this.#options.replica.machine.settings.list(credentialPrefix);
    return records.filter(([, value]) => value === digest).map(([name]) => memberIdOfSetting(name));
  }

  #membersAt(urls: readonly string[]): Member[] {
    const members = this.#options.replica.machine.members.list();
    return members.filter(({ peerUrls }) => peerUrls.some((url) => urls.includes(url)));
  }

  async #add(request: JoinRequest): Promise<NewMemberResponse> {
    const { replica, autopilot, maxLearners, beforeAdd, logger } = this.#options;
    const { members, settings } = replica.machine;
    const { memberId: id, peerUrls } = request;
    if (members.get(id) !== undefined) return this.#joined();
    const previous = this.#movedMember(request) ?? this.#membersAt(peerUrls)[0];
    const obstacle = await this.#findObstacle(request, previous);
    if (obstacle !== undefined) return obstacle;
    const waitReason = await beforeAdd(peerUrls);
    if (waitReason !== undefined) return wait(waitReason);
    const denial = this.#validDigest(request) === undefined ? await this.#options.onTokenUsed?.(request) : undefined;
    if (denial !== undefined) return wait(denial);

    // Write the records before removing the old member: afterwards only they let a wiped member continue its join.
    if (configuredSize(settings) === undefined)
      await raiseSize(replica, members.list().filter(({ isLearner }) => !isLearner).length);
    const digest = this.#validDigest(request);
    if (digest !== undefined) await putSetting(replica, { name: credentialSetting(id), value: digest });
    await putSetting(replica, { name: joinerSetting(id), value: "" });
    if (previous !== undefined) {
      const reason = `member ${id.toString(16)} replaces it`;
      await autopilot.remove(previous, reason, () => this.#isUnreachable(previous, "replace"));
    }
    // Delete this credential from interrupted joins under other IDs, or it would survive this member's removal.
    for (const holder of digest === undefined ? [] : this.#holdersOf(digest))
      if (holder !== id) await putSetting(replica, { name: credentialSetting(holder), value: undefined });
    await autopilot.change({ kind: "member-add", member: { id, peerUrls, isLearner: true }, learnersMax: maxLearners });
    logger.log("info", "added a joining member as a learner", {
      audit: "member.join",
      address: request.address,
      member: id.toString(16),
      "peer-urls": peerUrls,
    });
    return this.#joined();
  }

  /** Returns the response if the sender cannot be added in place of `previous` now. */
  async #findObstacle({ peerUrls }: JoinRequest, previous: Member | undefined): Promise<NewMemberResponse | undefined> {
    const atUrls = this.#membersAt(peerUrls);
    if (atUrls.length > 1) return rejected("its peer URLs belong to several members");
    const other = atUrls.find(({ id }) => id !== previous?.id);
    if (other !== undefined) return wait(`its new peer URL belongs to member ${other.id.toString(16)}`);
    if (previous !== undefined && !this.#isUnreachable(previous, "replace")) {
      const shared = atUrls.length > 0 ? "peer URL" : "rejoin file";
      const id = previous.id.toString(16);
      return wait(`member ${id} has the same ${shared} and was reachable recently; it is replaced if it stays down`);
    }
    const reason = await this.#freeLearnerSlot(previous);
    return reason === undefined ? undefined : wait(reason);
  }

  /** Returns the reason why no learner can be added now, if any. Evicts a learner that abandoned its join. */
  async #freeLearnerSlot(previous: Member | undefined): Promise<string | undefined> {
    const { replica, autopilot, maxLearners } = this.#options;
    const { members, settings } = replica.machine;
    const learners = members.list().filter(({ id, isLearner }) => isLearner && id !== previous?.id);
    if (learners.length < maxLearners) return undefined;
    const joiners = learners.filter(({ id }) => settings.get(joinerSetting(id)) !== undefined);
    if (learners.length - joiners.length >= maxLearners)
      return `the cluster has reached --max-learners=${maxLearners}; promote or remove a learner, or raise the limit`;
    const isAbandoned = (joiner: Member): boolean =>
      this.#isUnreachable(joiner, "evict") && members.get(joiner.id)?.isLearner === true;
    const abandoned = joiners.find(isAbandoned);
    if (abandoned === undefined) return "another member is joining and has not caught up yet";
    await autopilot.remove(abandoned, "it became unreachable while joining", () => isAbandoned(abandoned));
    return this.#freeLearnerSlot(previous);
  }

  #isUnreachable({ id }: Member, purpose: keyof typeof unreachableTimeouts): boolean {
    const { autopilot, electionTimeoutMs } = this.#options;
    return autopilot.unreachableMs(id) >= unreachableTimeouts[purpose] * electionTimeoutMs;
  }

  #joined(): NewMemberResponse {
    const { clusterId, replica } = this.#options;
    const { members, featureVersion } = replica.machine;
    return { kind: "joined", clusterId, members: members.list(), featureVersion };
  }
}
