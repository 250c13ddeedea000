// Lets one command at a time change the applications of a namespace. Two would overwrite each other's pending files, and one
// would deliver a password that the user was never given.
import { acquireWithin, type HeldLock, Mutex, openSession } from "../../../recipes/for-tools.ts";
import type { Client } from "../../../sdk/index.ts";
import { hasCode } from "../../diagnostics/client-errors.ts";
import { CommandError, exitStatus } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";

/** Several times the TTL of a session, after which the lock of a killed command is free. */
const maxWaitSeconds = 60;

export interface NamespaceLock extends AsyncDisposable {
  /** Set if the store is too full for the lock. */
  readonly failure?: string;
  /** @throws OwnershipLostError if another command may have taken over. */
  check(): void;
}

/** It is outside of the namespace, like the declarations. The encoding keeps the names of nested namespaces apart. */
export const lockNameOf = (namespace: string): string => `.quorate/app-locks/in-${encodeURIComponent(namespace)}`;

async function acquire(context: CommandContext, mutex: Mutex): Promise<HeldLock> {
  const free = await mutex.tryAcquire(context.callOptions);
  if (free !== undefined) return free;
  context.warn("Waiting for another command that changes these applications, or for the lock of a killed one.");
  const lock = await acquireWithin(mutex, maxWaitSeconds * 1000, context.callOptions);
  if (lock !== undefined) return lock;
  throw new CommandError(
    `failed to lock the applications within ${maxWaitSeconds} s: another command is changing them; ` +
      `run quorate explain lock ${mutex.name} --namespace="" to see which`,
    exitStatus.lockHeld,
  );
}

/** Whether a command is changing the applications of the namespace, or was killed a moment ago while it did. */
export async function isLocked(context: CommandContext, client: Client): Promise<boolean> {
  return (await client.kv.count({ prefix: `${lockNameOf(context.namespace)}/` }, context.callOptions)) > 0;
}

/**
 * Waits for the lock of the command's namespace. If the store is full, it returns without the lock; see {@link requireLock}.
 *
 * @param client Has no namespace.
 * @throws CommandError if the lock stays held.
 */
export async function lockNamespace(context: CommandContext, client: Client): Promise<NamespaceLock> {
  let session: Awaited<ReturnType<typeof openSession>> | undefined;
  const release = async (): Promise<void> => {
    await session?.close(context.callOptions).catch((error: Error) => {
      context.warn(`failed to release the lock of the applications: ${error.message}; it expires by itself`);
    });
  };
  try {
    session = await openSession(client, context.callOptions);
    const { signal } = await acquire(context, new Mutex(client, lockNameOf(context.namespace), { session }));
    return { check: () => signal.throwIfAborted(), [Symbol.asyncDispose]: release };
  } catch (error) {
    await release();
    // A full store accepts changes of auth, and taking a permission away may be the remedy.
    if (!hasCode(error, "NO_SPACE", "QUOTA_EXCEEDED")) throw error;
    const failure = `failed to lock the applications: ${error.message}`;
    return { failure, check: () => undefined, [Symbol.asyncDispose]: async () => undefined };
  }
}

/** Call it before any change, if the command writes credentials. @throws CommandError if the store was too full for the lock. */
export function requireLock({ failure }: NamespaceLock): void {
  if (failure === undefined) return;
  throw new CommandError(
    `${failure}\nNew credentials need the lock, so nothing was changed. Free some space, and run the same command again.`,
  );
}
