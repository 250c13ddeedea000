// Raises the cluster feature version: to this build's minimum at startup, and further once every member supports a higher
// one. Records it in the data directory.

import type { StructuredLogger } from "../../lib/log/logger.ts";
import type { Clock } from "../../lib/time/clock.ts";
import { sleepUnref } from "../../lib/time/sleep.ts";
import { ReplicaError } from "../core/replica/errors.ts";
import type { Replica } from "../core/replica/replica.ts";
import { systemUser } from "../core/state/auth/auth-command.ts";
import { initialFeatureVersion, supportedFeatureVersions } from "../core/state/feature-version.ts";
import { proposeWithRetries } from "../lifecycle/bootstrap/publish.ts";

export interface FeatureVersionMonitorOptions {
  readonly replica: Pick<Replica, "memberId" | "machine" | "roleState" | "proposeInternal">;
  /** The highest version that this member accepts. */
  readonly maxVersion: number;
  /** The highest version that a peer reported on its current connection; undefined while it is disconnected. */
  readonly maxVersionOf: (memberId: bigint) => number | undefined;
  /** Durably records the version in the data directory, where it is checked at startup. */
  readonly record: (version: number) => Promise<void>;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  readonly onFailed: (error: unknown) => void;
}

const intervalMs = 250;

export class FeatureVersionMonitor {
  readonly #options: FeatureVersionMonitorOptions;
  readonly #closed = new AbortController();
  #recordedVersion = initialFeatureVersion;
  #recording: Promise<void> = Promise.resolve();

  constructor(options: FeatureVersionMonitorOptions) {
    this.#options = options;
  }

  /**
   * Resolves once this member has applied the minimum version, and a single member its highest one.
   *
   * @throws ReplicaError `stopped`, `stopped-waiting`
   */
  async start(): Promise<void> {
    const { replica } = this.#options;
    const { min } = supportedFeatureVersions;
    // This needs only a quorum: a member that is down cannot return with a build that lacks the minimum.
    if (replica.machine.featureVersion < min)
      await proposeWithRetries(replica, { kind: "feature-version", version: min }, this.#options);
    await this.#attempt();
    this.#run().catch(this.#options.onFailed);
  }

  async #run(): Promise<void> {
    const { clock, maxVersion } = this.#options;
    const { signal } = this.#closed;
    while (this.#recordedVersion < maxVersion && !signal.aborted) {
      await sleepUnref(clock, intervalMs, signal);
      await this.#attempt();
    }
  }

  async #attempt(): Promise<void> {
    const { signal } = this.#closed;
    try {
      if (!signal.aborted) await this.#raise();
    } catch (error) {
      if (!(error instanceof ReplicaError)) throw error;
      if (!signal.aborted)
        this.#options.logger.log("warn", "failed to raise the feature version; retrying", { error: error.code });
    }
    if (!signal.aborted) await this.#record();
  }

  async #raise(): Promise<void> {
    const { replica, maxVersion, maxVersionOf } = this.#options;
    const { machine, roleState } = replica;
    // Only a leader that has applied an entry of its own term is known to have the complete member list.
    if (roleState.role !== "leader" || machine.appliedTerm !== roleState.term) return;
    // Learners are included because they apply every entry. A disconnected member may be running any build.
    const peers = machine.members.list().filter(({ id }) => id !== replica.memberId);
    const version = Math.min(maxVersion, ...peers.map(({ id }) => maxVersionOf(id) ?? initialFeatureVersion));
    if (version > machine.featureVersion)
      await replica.proposeInternal({ kind: "feature-version", version }, systemUser);
  }

  #record(): Promise<void> {
    const { replica, record, logger } = this.#options;
    this.#recording = this.#recording.then(async () => {
      const version = replica.machine.featureVersion;
      if (version <= this.#recordedVersion) return;
      try {
        await record(version);
      } catch (error) {
        // A file system error is not fatal: without the record, an older build still stops when it loads the state.
        if ((error as NodeJS.ErrnoException).code === undefined) throw error;
        logger.log("warn", "failed to record the feature version; retrying", { error: String(error) });
        return;
      }
      this.#recordedVersion = version;
      logger.log("info", "running at cluster feature version", { version });
    });
    return this.#recording;
  }

  /** Stops the monitor and records the applied version once more. Does not wait for a pending proposal. */
  close(): Promise<void> {
    this.#closed.abort();
    return this.#record();
  }
}
