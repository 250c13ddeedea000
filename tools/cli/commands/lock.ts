// `lock`: holds a lock until interrupted, or while a command runs.

import { shellQuotePositional } from "../../../lib/text/shell-quote.ts";
import { RangeRequest } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { acquireWithin, type HeldLock, killAfterMsOf, Mutex, openSession } from "../../../recipes/for-tools.ts";
import { rpcMethods } from "../../../sdk/for-recipes.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError, exitStatus, SilentExit } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { aborted, onStop } from "../client/until-signal.ts";
import { flag } from "../flag.ts";
import { passEnvFlag, programEnvironment, rejectProgramFlags, stopTimeoutFlag } from "../process/environment.ts";
import { Program } from "../process/program.ts";
import { SignalForwarder } from "../process/signals.ts";

export const commands: readonly Command[] = [
  {
    name: "lock",
    usage: "<name> [-- command args...]",
    uses: { declaredIn: ["locks"] },
    summary: "Acquires a lock and holds it until interrupted, or while a command runs",
    details:
      "The command receives the lock key in ETCD_LOCK_KEY and the fencing token in ETCD_LOCK_REV. The lock is " +
      "held until all processes of the command have exited. If it is lost, they get SIGTERM, and SIGKILL after a fifth of --ttl.",
    flags: [
      flag.integer("ttl", "Session TTL in seconds; the lock is released if keepalives stop for this long", "10"),
      flag.duration(
        "wait-timeout",
        "Maximum time to wait for the holder, such as 30s, after which the exit status is 75; 0 does not wait (default: no limit)",
        "",
      ),
      stopTimeoutFlag,
      passEnvFlag,
    ],
    run,
  },
];

async function run(context: CommandContext): Promise<void> {
  const [name, ...command] = context.args;
  if (name === undefined) throw badArguments("lock takes a lock name argument and an optional command to execute");
  if (command.length === 0) {
    rejectProgramFlags(context, "a command");
    context.checkPrintable("get");
  }
  if (context.flags.isSet("wait-timeout") && context.flags.durationMs("wait-timeout") < 0)
    throw badArguments("invalid --wait-timeout: expected 0 or a positive duration");
  using stop = onStop();
  const client = await context.client();
  await using session = await openSession(client, { ttl: `${Number(context.flags.integer("ttl"))}s` });
  const lock = await acquire(context, new Mutex(client, name, { session }), stop.signal).catch(stop.rethrow);
  const status =
    command.length === 0
      ? await hold(context, lock, stop.signal)
      : await runHolding(context, lock, command, stop.signal);
  await lock.release();
  if (lock.state === "lost") throw new CommandError(lock.lost!.message);
  if (status !== 0) throw new SilentExit(status);
}

async function acquire({ flags, callOptions }: CommandContext, mutex: Mutex, signal: AbortSignal): Promise<HeldLock> {
  // Like etcdctl, the command waits without a warning.
  if (!flags.isSet("wait-timeout")) return mutex.acquire({ signal, timeout: Number.POSITIVE_INFINITY });
  const lock = await acquireWithin(mutex, flags.durationMs("wait-timeout"), { ...callOptions, signal });
  if (lock !== undefined) return lock;
  const remedy = `run quorate explain lock ${shellQuotePositional(mutex.name)} to see its holder`;
  throw new CommandError(`failed to acquire lock ${mutex.name}: it is held; ${remedy}`, exitStatus.lockHeld);
}

async function hold(context: CommandContext, lock: HeldLock, stop: AbortSignal): Promise<number> {
  const response = await context.call(rpcMethods.kv.range, RangeRequest.create({ key: Buffer.from(lock.key) }));
  if (response.kvs.length === 0) throw new CommandError("lock lost on init");
  await context.print({ kind: "get", response, isValueOnly: false });
  await aborted(stop, lock.signal);
  return 0;
}

/** Runs the command, and stops it if the lock is lost, because mutual exclusion no longer holds. */
async function runHolding(
  context: CommandContext,
  lock: HeldLock,
  command: readonly string[],
  stop: AbortSignal,
): Promise<number> {
  if (stop.aborted) throw new CommandError("context canceled");
  // The lock is already lost, so do not start the command. Releasing the lock reports the loss.
  if (lock.signal.aborted) return 0;
  const killAfterMs = killAfterMsOf(lock.session.ttlMs);
  using signals = new SignalForwarder();
  const program = await Program.start(command, {
    environment: { ...programEnvironment(context), ETCD_LOCK_KEY: lock.key, ETCD_LOCK_REV: String(lock.token) },
    stopTimeoutMs: context.flags.durationMs("stop-timeout"),
    orphanTimeoutMs: killAfterMs,
    leftovers: "await",
    warn: (text) => context.warn(text),
  });
  signals.forwardOthersTo(program);
  signals.forwardAllTo(program);
  // A lost session revokes its lease at once, which would admit the next holder while the command is still stopping.
  void program.ended.then(lock.session.retain());
  void aborted(lock.signal).then(() => program.stop(killAfterMs));
  await program.ended;
  if (program.failure !== undefined) context.warn(`Error: ${program.failure}`);
  return program.child.exitCode ?? exitStatus.error;
}
