// Publishes the member's name, client URLs and data directory ID to the cluster. The first member to publish also
// assigns the cluster's history ID.

import type { Clock } from "../lib/clock.ts";
import type { Logger } from "../lib/logger.ts";
import { sleep } from "../lib/sleep.ts";
import { ReplicaError } from "../replica/errors.ts";
import type { InternalCommand } from "../replica/options.ts";
import type { Replica } from "../replica/replica.ts";
import { systemUser } from "../state/auth/auth-command.ts";
import type { MemberAttributes } from "../state/command.ts";

const retryMs = 200;

/**
 * Resolves once the attributes are applied. Retries without a time limit.
 *
 * @param randomId Returns a unique 64-bit ID.
 * @throws ReplicaError `stopped`, `stopped-waiting`
 */
export async function publish(
  replica: Replica,
  member: MemberAttributes,
  { randomId, clock, logger }: { readonly randomId: () => bigint; readonly clock: Clock; readonly logger: Logger },
): Promise<void> {
  const propose = async (command: InternalCommand): Promise<void> => {
    for (;;) {
      try {
        await replica.proposeInternal(command, systemUser);
        return;
      } catch (error) {
        if (!(error instanceof ReplicaError) || error.code.startsWith("stopped")) throw error;
        logger.log("warn", "failed to publish member attributes; retrying", { error: error.code });
        await sleep(clock, retryMs);
      }
    }
  };
  if (replica.machine.historyId === 0n) {
    await propose({ kind: "history-begin", historyId: randomId(), isForced: false });
  }
  await propose({ kind: "member-publish", member });
}
