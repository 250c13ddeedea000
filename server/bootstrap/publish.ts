// What a member tells the cluster once it serves: its name, where clients find it, which data directory it keeps. The
// first to do so gives the cluster's history its name.
import type { Clock } from "../lib/clock.ts";
import type { Logger } from "../lib/logger.ts";
import { ReplicaError } from "../replica/errors.ts";
import type { InternalCommand } from "../replica/options.ts";
import type { Replica } from "../replica/replica.ts";
import { systemUser } from "../state/auth/auth-command.ts";
import type { MemberAttributes } from "../state/command.ts";

const retryMs = 200;

/**
 * Resolves when the cluster knows it, however long that takes.
 * @param drawId Draws 64 bits that nobody else draws.
 * @throws ReplicaError `stopped`, `stopped-waiting`
 */
export async function publish(
  replica: Replica,
  member: MemberAttributes,
  { drawId, clock, logger }: { readonly drawId: () => bigint; readonly clock: Clock; readonly logger: Logger },
): Promise<void> {
  const propose = async (command: InternalCommand): Promise<void> => {
    for (;;) {
      try {
        await replica.proposeInternal(command, systemUser);
        return;
      } catch (error) {
        if (!(error instanceof ReplicaError) || error.code.startsWith("stopped")) throw error;
        logger.log("warn", "what this member says of itself was not heard; trying again", { error: error.code });
        await new Promise<void>((resolve) => clock.setTimer(retryMs, resolve));
      }
    }
  };
  if (replica.machine.historyId === 0n) {
    await propose({ kind: "history-begin", historyId: drawId(), isForced: false });
  }
  await propose({ kind: "member-publish", member });
}
