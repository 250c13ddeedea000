// Assembles automatic membership for a running member: the join handler, the autopilot and the rejoin file. server.ts
// and the simulator both use it.
import { bootstrapsSingleMember } from "../bootstrap/former-cluster.ts";
import type { JoinConfig } from "../bootstrap/join.ts";
import { type RejoinFile, RejoinFileWriter } from "../bootstrap/rejoin-file.ts";
import type { MemberConfig } from "../config.ts";
import { ReplicaError } from "../core/replica/errors.ts";
import { Autopilot } from "../core/replica/membership/autopilot.ts";
import { JoinHandler, type JoinHandlerOptions } from "../core/replica/membership/join-handler.ts";
import type { NewMemberRequest, NewMemberResponse } from "../core/replica/membership/join-protocol.ts";
import { StateError } from "../core/state/errors.ts";
import type { Clock } from "../lib/clock.ts";
import type { Logger } from "../lib/logger.ts";
import { sleep } from "../lib/sleep.ts";
import type { MemberCore } from "./core.ts";

export interface MembershipOptions
  extends Pick<JoinHandlerOptions, "clusterId" | "hasTls" | "verifyToken" | "onTokenUsed" | "checkPeerUrls"> {
  readonly config: JoinConfig &
    Pick<MemberConfig, "maxLearners" | "heartbeatIntervalMs" | "electionTimeoutMs" | "autoRemoveAfterMs">;
  readonly core: MemberCore;
  readonly rejoinFile: RejoinFile | undefined;
  /** Returns an unpredictable 64-bit number. */
  readonly randomId: () => bigint;
  readonly clock: Clock;
  readonly logger: Logger;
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
    this.#handler = new JoinHandler({
      replica,
      autopilot: this.#autopilot,
      clusterId,
      maxLearners,
      electionTimeoutMs,
      hasTls,
      verifyToken,
      onTokenUsed,
      checkPeerUrls,
      beforeAdd: (peerUrls) => this.#protectFounder(peerUrls),
      logger,
    });
  }

  /** Call once the member has caught up with the cluster. */
  start(): void {
    const { config, core, rejoinFile: file, clusterId, randomId, onFailed } = this.#options;
    this.#isStarted = true;
    this.#autopilot.start();
    if (file === undefined) return;
    const hasJoinFlag = config.join !== undefined;
    this.#writer = new RejoinFileWriter({ file, replica: core.replica, clusterId, hasJoinFlag, randomId });
    this.#updateRejoinFile(this.#writer).catch(onFailed);
  }

  async handle(request: NewMemberRequest): Promise<NewMemberResponse> {
    const { replica, peerVerifier } = this.#options.core;
    if (request.kind === "join") {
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
      if (isFounder) await this.#writer?.write(addedPeerUrls);
      return undefined;
    } catch (error) {
      if (!isFileError(error)) throw error;
      return `the founding member failed to write ${rejoinFile?.path}: ${error.code}; ${rejoinFileRemedy}`;
    }
  }

  async #updateRejoinFile(writer: RejoinFileWriter): Promise<void> {
    const { clock, logger } = this.#options;
    const { signal } = this.#closed;
    while (!signal.aborted) {
      let delayMs = this.#intervalMs;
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
      await sleep(clock, delayMs, signal);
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
