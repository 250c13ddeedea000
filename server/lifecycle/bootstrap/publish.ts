// Publishes the member's name, client URLs and data directory ID to the cluster. The first member to publish also
// assigns the cluster's history ID.

import type { StructuredLogger } from "../../../lib/log/logger.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { sleepUnref } from "../../../lib/time/sleep.ts";
import { ReplicaError } from "../../core/replica/errors.ts";
import type { InternalCommand } from "../../core/replica/options.ts";
import type { Replica } from "../../core/replica/replica.ts";
import { systemUser } from "../../core/state/auth/auth-command.ts";
import { historyIdIn } from "../../core/state/cluster/lineage.ts";
import type { MemberAttributes } from "../../core/state/command.ts";

const retryMs = 200;

interface PublishOptions {
  /** Returns a unique 64-bit ID. */
  readonly randomId: () => bigint;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
}

/**
 * Resolves once the attributes are applied. Retries without a time limit.
 *
 * A name that another member has gets the member ID as a suffix. Rejecting it would stop a member that replaces a dead one.
 *
 * @throws ReplicaError `stopped`, `stopped-waiting`
 */
export async function publish(replica: Replica, member: MemberAttributes, options: PublishOptions): Promise<void> {
  await beginHistory(replica, 0, options);
  const isTaken = (): boolean =>
    replica.machine.members.list().some(({ id, name }) => id !== member.id && name === member.name);
  if (!isTaken()) await proposeWithRetries(replica, { kind: "member-publish", member }, options);
  // Another member may have published the name just before this one.
  if (!isTaken()) return;
  const name = `${member.name}-${member.id.toString(16)}`;
  options.logger.log("warn", "another member has the same name; set a unique --name", { "published-name": name });
  await proposeWithRetries(replica, { kind: "member-publish", member: { ...member, name } }, options);
}

/**
 * Assigns the cluster's history ID unless it has one.
 *
 * @param lineageId The lineage that a restored cluster continues; 0 starts a new one.
 * @throws ReplicaError `stopped`, `stopped-waiting`
 */
export async function beginHistory(replica: Replica, lineageId: number, options: PublishOptions): Promise<void> {
  if (replica.machine.historyId !== 0n) return;
  const historyId = historyIdIn(lineageId, options.randomId());
  await proposeWithRetries(replica, { kind: "history-begin", historyId, isForced: false }, options);
}

/**
 * Proposes a command of the startup until it is applied, which may happen more than once.
 *
 * @throws ReplicaError `stopped`, `stopped-waiting`
 */
export async function proposeWithRetries(
  replica: Pick<Replica, "proposeInternal">,
  command: InternalCommand,
  { clock, logger }: Pick<PublishOptions, "clock" | "logger">,
): Promise<void> {
  for (;;) {
    try {
      await replica.proposeInternal(command, systemUser);
      return;
    } catch (error) {
      if (!(error instanceof ReplicaError) || error.code.startsWith("stopped")) throw error;
      logger.log("warn", "failed to commit a startup entry; retrying", { entry: command.kind, error: error.code });
      await sleepUnref(clock, retryMs);
    }
  }
}
