// Asks a running cluster for a new ID or for a repair, and asks the other initial members whether a cluster exists. A
// member waits for an answer for as long as necessary: silence never means that there is no cluster.
import { join } from "node:path";
import { assert } from "../../../lib/assert.ts";
import { readCheckedJson, writeCheckedJson } from "../../../lib/files/checked-json.ts";
import type { Disk } from "../../../lib/files/disk.ts";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { sleepUnref } from "../../../lib/time/sleep.ts";
import type { MemberConfig } from "../../config.ts";
import type {
  JoinRequest,
  NewMemberRequest,
  NewMemberResponse,
  RepairRequest,
} from "../../core/replica/membership/join-protocol.ts";
import { areSameUrls } from "../../core/replica/membership/peer-urls.ts";
import { memberIdOf } from "../../core/state/cluster/member-id.ts";
import { acceptedFeatureVersions } from "../../core/state/feature-version.ts";
import { dataFiles } from "../../lib/data-files.ts";
import { type JoinedCluster, lostQuorumAdvice, otherPeerUrls, StartError } from "../datadir/identity.ts";
import { describeSetAside } from "../datadir/set-aside.ts";
import { type FormerCluster, readFormerCluster } from "./former-cluster.ts";
import { findRejoinRecord, type RejoinFile } from "./rejoin-file.ts";

export type JoinConfig = Pick<
  MemberConfig,
  | "name"
  | "dataDir"
  | "join"
  | "initialCluster"
  | "initialClusterState"
  | "initialClusterToken"
  | "initialAdvertisePeerUrls"
  | "initialSnapshot"
  | "maxFeatureVersion"
>;

export interface JoinOptions {
  readonly config: JoinConfig;
  readonly disk: Disk;
  /** The member directory. */
  readonly dir: string;
  readonly rejoinFile: RejoinFile | undefined;
  /** The join token that shared CAs imply. It is used with `--join`, unless the flags have one. */
  readonly sharedToken?: string | undefined;
  /** Called before an empty cluster is bootstrapped. Resolves to the reason why it must not be, if any. */
  readonly findBootstrapObstacle?: () => Promise<string | undefined>;
  /** Sends a request to a peer URL. Rejects if there is no response within a timeout. */
  readonly send: (url: string, request: NewMemberRequest) => Promise<NewMemberResponse>;
  /** Responds to other new members on the peer URLs, until the returned function is called. */
  readonly listen: (respond: (request: NewMemberRequest) => NewMemberResponse) => Promise<() => Promise<void>>;
  /** Called with the reason before each wait for the cluster. */
  readonly onWait: (reason: string) => Promise<void>;
  readonly randomId: () => bigint;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  readonly signal: AbortSignal;
}

export type JoinerOptions = Omit<JoinOptions, "rejoinFile" | "listen">;

const retryMs = 500;
/** Looking for an obstacle may list an S3 bucket. */
const obstacleRetryMs = 5000;
/** Logged at first, so that an operator does not move data that is about to be repaired. */
const earlyRepairAdvice =
  'A repair normally needs no command. If this reason persists, see "Corruption" in docs/operations/recovery.md.';
/** Interval at which an unchanged reason for waiting is logged again. */
const reminderMs = 60_000;
const pendingFileName = dataFiles.pendingJoin.name;

/**
 * Returns what the member's files say about its former cluster.
 *
 * @throws StartError
 */
export function findRecord({ disk, dir, rejoinFile }: JoinOptions): FormerCluster | undefined {
  const stored = findRejoinRecord(disk, dir, rejoinFile);
  return stored ? { ...stored, remedy: `delete ${stored.path}` } : readFormerCluster(disk, dir);
}

/**
 * Joins the cluster as a learner.
 *
 * @param confirms Whether the member confirms to the other initial members that it has no data, until it has joined.
 * @throws StartError if the cluster rejects a member that has never belonged to it.
 */
export async function joinCluster(
  options: JoinOptions,
  record: FormerCluster | undefined,
  { confirms }: { readonly confirms: boolean },
): Promise<JoinedCluster> {
  const close = await listenWhileJoining(options, () => confirms);
  try {
    const joined = await new Joiner(options, record).join();
    assert(joined !== undefined, "a member that may not restore waits until it has joined");
    return joined;
  } finally {
    await close();
  }
}

/** Like {@link joinCluster}, but resolves to undefined if all other initial members confirm that no cluster exists. */
export async function joinUnlessNew(options: JoinOptions): Promise<JoinedCluster | undefined> {
  let mayBeNew = true;
  const close = await listenWhileJoining(options, () => mayBeNew);
  try {
    const joiner = new Joiner(options, undefined);
    mayBeNew = await joiner.isNewCluster();
    return mayBeNew ? undefined : await joiner.join({ mayRestore: options.config.initialSnapshot !== undefined });
  } finally {
    await close();
  }
}

function listenWhileJoining({ config, listen }: JoinOptions, confirms: () => boolean): Promise<() => Promise<void>> {
  // A caller with another token has other IDs. Confirming it would let two clusters bootstrap at the same URLs.
  const initialIds = config.initialCluster.map(({ peerUrls }) => memberIdOf(peerUrls, bootstrapTokenOf(config)));
  return listen(({ kind, memberId }) =>
    kind === "bootstrap-check" && confirms() && initialIds.includes(memberId)
      ? { kind: "id-unused", hasBootstrapped: false }
      : { kind: "wait", reason: "it has no data and is waiting to join too" },
  );
}

/** A restore has IDs of its own, so that only members without data that would restore the same snapshot confirm it. */
const bootstrapTokenOf = ({ initialClusterToken, initialSnapshot }: JoinConfig): string =>
  initialSnapshot === undefined ? initialClusterToken : `${initialClusterToken} ${initialSnapshot}`;

/** Returns undefined for a member that has never belonged to a cluster. */
function adviceFor({ disk, dir }: JoinerOptions, record: FormerCluster | undefined): string | undefined {
  const withoutQuorum = `If a majority of the members is lost or damaged, ${lostQuorumAdvice}.`;
  const setAside = describeSetAside(disk, dir);
  if (setAside !== undefined) return `${setAside} ${withoutQuorum}`;
  if (record === undefined) return undefined;
  return (
    `This member has no data, and waits to rejoin its former cluster ${record.clusterId}. ${withoutQuorum} ` +
    "To join a different cluster, restart it with --join and a --token from `quorate token create`. " +
    `To start as a new member instead, ${record.remedy}, then restart it.`
  );
}

interface Confirmations {
  /** The initial members that have not confirmed that the ID is unused. */
  readonly missing: JoinConfig["initialCluster"];
  /** Whether one that has confirmed it has bootstrapped already. */
  readonly isLate: boolean;
}

export class Joiner {
  readonly #options: JoinerOptions;
  readonly #record: FormerCluster | undefined;
  /** The peer URLs to contact, in order. */
  readonly #urls: readonly string[];
  #logged = { reason: "", atMs: 0 };

  constructor(options: JoinerOptions, record: FormerCluster | undefined) {
    const { config } = options;
    this.#options = options;
    this.#record = record;
    const urls = new Set([...(config.join?.urls ?? []), ...(record?.peerUrls ?? []), ...otherPeerUrls(config)]);
    this.#urls = [...urls].filter((url) => !config.initialAdvertisePeerUrls.includes(url));
    if (this.#urls.length > 0) return;
    throw new StartError(
      "failed to join the cluster: --join lists only this member's own peer URL; give it the URL of a running member, " +
        "and this member its own --listen-peer-urls and --initial-advertise-peer-urls",
    );
  }

  /** Resolves to true once all other initial members confirm that this member's initial ID is unused. */
  async isNewCluster(): Promise<boolean> {
    const { config } = this.#options;
    for (;;) {
      const confirmations = await this.#requestConfirmations();
      if (confirmations === undefined) return false;
      const { missing, isLate } = confirmations;
      if (missing.length > 0) {
        const names = missing.map(({ name }) => name).join(", ");
        await this.#wait(`no running cluster has responded, and bootstrapping a new one requires ${names}`);
        continue;
      }
      // A member that is late completes the bootstrap of the others, which may have saved their first backup by now.
      const mayHaveObstacle = config.initialSnapshot === undefined && !isLate;
      const obstacle = mayHaveObstacle ? await this.#options.findBootstrapObstacle?.() : undefined;
      if (obstacle === undefined) return true;
      await this.#wait(`no member has data, but ${obstacle}`, obstacleRetryMs);
    }
  }

  /** Asks the other initial members once. Resolves to undefined if a running cluster rejects the initial ID. */
  async #requestConfirmations(): Promise<Confirmations | undefined> {
    const { config } = this.#options;
    const memberId = memberIdOf(config.initialAdvertisePeerUrls, bootstrapTokenOf(config));
    const others = config.initialCluster.filter(({ name }) => name !== config.name);
    const responses = await Promise.all(
      this.#urls.map((url) => this.#send(url, { kind: "bootstrap-check", memberId })),
    );
    if (responses.some(({ kind }) => kind === "id-unavailable")) return undefined;
    const confirmed = this.#urls.filter((_, index) => responses[index]?.kind === "id-unused");
    return {
      missing: others.filter(({ peerUrls }) => !peerUrls.some((url) => confirmed.includes(url))),
      isLate: responses.some((response) => response.kind === "id-unused" && response.hasBootstrapped),
    };
  }

  /** With `mayRestore`, resolves to undefined if the data of the last old member is discarded during the wait. */
  async join({ mayRestore = false } = {}): Promise<JoinedCluster | undefined> {
    const { logger } = this.#options;
    let memberId = this.#readPendingId() ?? (await this.#createPendingId());
    for (;;) {
      const response = await this.#sendToLeader(this.#requestOf(memberId));
      if (response.kind === "joined") {
        logger.log("info", "joined the cluster as a learner", { "local-member-id": memberId.toString(16) });
        return { ...response, memberId };
      }
      if (response.kind === "rejected" && this.#record === undefined)
        throw new StartError(`failed to join the cluster: ${response.reason}`);
      if (response.kind === "id-unavailable") memberId = await this.#createPendingId();
      await this.#wait("reason" in response ? response.reason : "this member was removed while it was joining");
      if (mayRestore && (await this.#requestConfirmations())?.missing.length === 0) return undefined;
    }
  }

  /** Waits until the leader grants the repair of the member in the record. Resolves to the reason if it never will. */
  async requestRepair(freeBytes: () => number): Promise<string | undefined> {
    const { clock } = this.#options;
    const request = this.#requestOf(BigInt(`0x${this.#record?.memberId}`));
    const lateMs = clock.nowMs() + reminderMs;
    for (;;) {
      const response = await this.#sendToLeader({ ...request, kind: "repair", freeBytes: freeBytes() });
      if (response.kind === "granted") return undefined;
      if (response.kind !== "wait") return "reason" in response ? response.reason : "it was removed from the cluster";
      const advice = clock.nowMs() < lateMs ? earlyRepairAdvice : this.#record?.remedy;
      await this.#wait(response.reason, retryMs, "waiting to repair this corrupt member", advice);
    }
  }

  #requestOf(memberId: bigint): JoinRequest {
    const { config, sharedToken } = this.#options;
    const advertised = config.initialAdvertisePeerUrls;
    // With unchanged flags, the member is still at the URLs at which it last ran.
    const own = this.#record?.own;
    return {
      kind: "join",
      memberId,
      peerUrls: [...(own && areSameUrls(own.advertised, advertised) ? own.registered : advertised)].sort(),
      clusterId: BigInt(`0x${this.#record?.clusterId ?? 0}`),
      maxFeatureVersion: acceptedFeatureVersions(config).max,
      token: config.join && (config.join.token ?? sharedToken),
      credential: this.#record?.credential,
    };
  }

  /** Tries each URL, following one redirect. If no response is final, the result lists the reasons for waiting. */
  async #sendToLeader(request: JoinRequest | RepairRequest): Promise<NewMemberResponse> {
    const reasons = new Map<string, string>();
    for (let url of this.#urls) {
      if (reasons.has(url)) continue;
      let response = await this.#send(url, request);
      for (const leaderUrl of response.kind === "redirect" ? response.peerUrls : []) {
        if (reasons.has(leaderUrl)) continue;
        url = leaderUrl;
        response = await this.#send(url, request);
        if (response.kind !== "wait") break;
        reasons.set(url, response.reason);
      }
      if (response.kind === "wait") reasons.set(url, response.reason);
      else if (response.kind !== "redirect") return response;
    }
    const reason = [...reasons].map(([url, cause]) => `${url}: ${cause}`).join("; ");
    return { kind: "wait", reason: reason === "" ? "the leader is changing" : reason };
  }

  #send(url: string, request: NewMemberRequest): Promise<NewMemberResponse> {
    return this.#options.send(url, request).catch((error: unknown) => ({
      kind: "wait",
      reason: (error as Error).message,
    }));
  }

  async #wait(
    reason: string,
    delayMs = retryMs,
    message = "waiting to join the cluster",
    advice = adviceFor(this.#options, this.#record),
  ): Promise<void> {
    const { clock, logger, signal, onWait } = this.#options;
    await onWait(reason);
    if (reason !== this.#logged.reason || clock.nowMs() - this.#logged.atMs >= reminderMs) {
      this.#logged = { reason, atMs: clock.nowMs() };
      logger.log("warn", message, { reason, ...(advice !== undefined && { advice }) });
    }
    await sleepUnref(clock, delayMs, signal);
    signal.throwIfAborted();
  }

  /** Returns the ID from an interrupted join with the same peer URLs. The cluster may have added it already. */
  #readPendingId(): bigint | undefined {
    const { disk, dir, config } = this.#options;
    if (!disk.list(dir).includes(pendingFileName)) return undefined;
    const path = join(dir, pendingFileName);
    try {
      const { memberId, peerUrls } = readCheckedJson(disk, path) as { memberId: string; peerUrls: string[] };
      return peerUrls.join() === config.initialAdvertisePeerUrls.join() ? BigInt(`0x${memberId}`) : undefined;
    } catch (cause) {
      throw new StartError(`failed to read ${path}: ${(cause as Error).message}; delete it`, { cause });
    }
  }

  async #createPendingId(): Promise<bigint> {
    const { disk, dir, config, randomId } = this.#options;
    const memberId = randomId();
    const content = { memberId: memberId.toString(16), peerUrls: config.initialAdvertisePeerUrls };
    await writeCheckedJson(disk, dir, join(dir, pendingFileName), content);
    return memberId;
  }
}
