// Assembles automatic membership for a running member: the join handler, the autopilot and the rejoin file. server.ts
// and the simulator both use it.

import type { StructuredLogger } from "../../lib/log/logger.ts";
import type { Clock } from "../../lib/time/clock.ts";
import { sleepUnref } from "../../lib/time/sleep.ts";
import type { MemberConfig } from "../config.ts";
import { ReplicaError } from "../core/replica/errors.ts";
import { Autopilot } from "../core/replica/membership/autopilot.ts";
import { JoinHandler, type JoinHandlerOptions } from "../core/replica/membership/join-handler.ts";
import type { NewMemberRequest, NewMemberResponse } from "../core/replica/membership/join-protocol.ts";
import { RepairHandler } from "../core/replica/membership/repair-handler.ts";
import { StateError } from "../core/state/errors.ts";
import { removeCopyMarkers } from "./bootstrap/copy-marker.ts";
import { bootstrapsSingleMember } from "./bootstrap/former-cluster.ts";
import type { JoinConfig } from "./bootstrap/join.ts";
import { localRejoinFile, type RejoinFile, RejoinFileWriter } from "./bootstrap/rejoin-file.ts";
import type { ClusterCore } from "./context.ts";
import { type DataDirs, removeSetAside } from "./datadir/set-aside.ts";

export interface MembershipOptions
  extends Pick<
    JoinHandlerOptions,
    "clusterId" | "hasTls" | "verifyToken" | "onTokenUsed" | "checkPeerUrls" | "isReachable"
  > {
  readonly config: JoinConfig &
    Pick<MemberConfig, "maxLearners" | "heartbeatIntervalMs" | "electionTimeoutMs" | "autoRemoveAfterMs">;
  readonly core: ClusterCore;
  readonly dirs: DataDirs;
  readonly rejoinFile: RejoinFile | undefined;
  /** Returns an unpredictable 64-bit number. */
  readonly randomId: () => bigint;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  readonly onFailed: (error: unknown) => void;
}

const heartbeatsPerTick = 5;
/** Delay before another attempt to write the rejoin file. */
const writeRetryMs = 60_000;

export class Membership {
  readonly #options: MembershipOptions;
  readonly #autopilot: Autopilot;
  readonly #handler: JoinHandler;
  readonly #closed = new AbortController();
  readonly #intervalMs: number;
  #writer: RejoinFileWriter | undefined;
  #isStarted = false;
  #isPromoted = false;

  constructor(options: MembershipOptions) {
    const { config, core, clusterId, hasTls, verifyToken, onTokenUsed, checkPeerUrls, clock, logger } = options;
    const { maxLearners, electionTimeoutMs, autoRemoveAfterMs } = config;
    const { replica, transport } = core;
    this.#options = options;
    this.#intervalMs = config.heartbeatIntervalMs * heartbeatsPerTick;
    this.#autopilot = new Autopilot({
      replica,
      transport,
      intervalMs: this.#intervalMs,
      electionTimeoutMs,
      autoRemoveAfterMs,
      clock,
      logger,
      onFailed: options.onFailed,
    });
    const storeBytes = (): number => core.backend.sizeBytes().inUse;
    const { signal } = this.#closed;
    const { randomId } = options;
    this.#handler = new JoinHandler({
      replica,
      repairs: new RepairHandler({
        replica,
        transport,
        unreachableMs: (id) => this.#autopilot.unreachableMs(id),
        maxLearners,
        storeBytes,
        randomId,
        clock,
        signal,
        logger,
      }),
      autopilot: this.#autopilot,
      clusterId,
      maxLearners,
      electionTimeoutMs,
      hasTls,
      verifyToken,
      onTokenUsed,
      checkPeerUrls,
      isReachable: options.isReachable,
      beforeAdd: (peerUrls) => this.#protectFounder(peerUrls),
      logger,
    });
  }

  /** Call once the member has caught up with the cluster. */
  start(): void {
    const { config, core, dirs, rejoinFile: file, clusterId, randomId, onFailed } = this.#options;
    this.#isStarted = true;
    this.#autopilot.start();
    const localFile = localRejoinFile(dirs.disk, dirs.dir);
    const hasJoinFlag = config.join !== undefined;
    this.#writer = new RejoinFileWriter({
      file,
      localFile,
      replica: core.replica,
      clusterId,
      hasJoinFlag,
      advertisedUrls: config.initialAdvertisePeerUrls,
      randomId,
    });
    this.#updateRejoinFile(this.#writer).catch(onFailed);
  }

  async handle(request: NewMemberRequest): Promise<NewMemberResponse> {
    const { replica, peerVerifier } = this.#options.core;
    if (request.kind !== "bootstrap-check") {
      if (this.#isStarted || replica.roleState.role !== "leader") return this.#handler.handle(request);
      return { kind: "wait", reason: "the leader is starting" };
    }
    await peerVerifier.ready;
    const { memberId } = request;
    const isUnused = replica.machine.members.get(memberId) !== undefined && !peerVerifier.knowsDirectoryOf(memberId);
    return isUnused ? { kind: "id-unused", hasBootstrapped: true } : { kind: "id-unavailable" };
  }

  /** If this member's flags would found a cluster after a wipe, only the rejoin file reliably prevents a second one. */
  async #protectFounder(addedPeerUrls: readonly string[]): Promise<string | undefined> {
    const { config, rejoinFile } = this.#options;
    const isFounder = bootstrapsSingleMember(config);
    try {
      if (isFounder && rejoinFile !== undefined) await this.#writer?.write(rejoinFile, addedPeerUrls);
      return undefined;
    } catch (error) {
      if (!isFileError(error)) throw error;
      return `the founding member failed to write ${rejoinFile?.path}: ${error.code}; ${rejoinFileRemedy}`;
    }
  }

  async #updateRejoinFile(writer: RejoinFileWriter): Promise<void> {
    const { dirs, rejoinFile, clock, logger } = this.#options;
    const { signal } = this.#closed;
    await removeCopyMarkers({ ...dirs, rejoinFile, logger });
    while (!signal.aborted) {
      let delayMs = this.#intervalMs;
      await this.#removeDataIfPromoted();
      try {
        await writer.update();
      } catch (error) {
        if (error instanceof ReplicaError || error instanceof StateError) {
          logger.log("debug", "failed to register the rejoin credential; retrying", { error: error.code });
        } else if (isFileError(error)) {
          logger.log("warn", `failed to write the rejoin file; ${rejoinFileRemedy}`, { error: error.message });
          delayMs = writeRetryMs;
        } else throw error;
      }
      await sleepUnref(clock, delayMs, signal);
    }
  }

  async #removeDataIfPromoted(): Promise<void> {
    const { core, dirs, logger } = this.#options;
    const { machine, memberId } = core.replica;
    if (this.#isPromoted || machine.members.get(memberId)?.isLearner !== false) return;
    this.#isPromoted = true;
    try {
      if (await removeSetAside(dirs))
        logger.log("info", "deleted the data that was set aside; this member votes again");
    } catch (error) {
      if (!isFileError(error)) throw error;
      logger.log("warn", "failed to delete the data that was set aside; the next start will retry", {
        error: error.message,
      });
    }
  }

  async close(): Promise<void> {
    this.#closed.abort();
    this.#autopilot.close();
    await this.#writer?.close();
  }
}

const rejoinFileRemedy = "set --rejoin-file to a writable path outside the data volume";

const isFileError = (error: unknown): error is NodeJS.ErrnoException =>
  /^E[A-Z]+$/.test((error as NodeJS.ErrnoException).code ?? "");
