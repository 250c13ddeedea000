// `lock`: holds a lock until interrupted, or while a command runs.

import { spawn } from "node:child_process";
import { type HeldLock, Mutex, openSession } from "../../../recipes/index.ts";
import { methods } from "../../../sdk/index.ts";
import type { Command } from "../client/command.ts";
import { flag } from "../client/command-description.ts";
import { badArguments, CommandError, exitStatus, SilentExit } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { aborted, onStop } from "../client/until-signal.ts";
import { singleKey } from "./single-key.ts";

export const commands: readonly Command[] = [
  {
    name: "lock",
    usage: "<name> [-- command args...]",
    summary: "Acquires a lock and holds it until interrupted, or while a command runs",
    details: "The command receives the lock key in ETCD_LOCK_KEY and the fencing token in ETCD_LOCK_REV.",
    flags: [flag.integer("ttl", "Session TTL in seconds; the lock is released if keepalives stop for this long", "10")],
    run,
  },
];

async function run(context: CommandContext): Promise<void> {
  const [name, ...command] = context.args;
  if (name === undefined) throw badArguments("lock takes a lock name argument and an optional command to execute");
  using stop = onStop();
  const client = await context.client();
  await using session = await openSession(client, { ttl: `${Number(context.flags.integer("ttl"))}s` });
  const lock = await new Mutex(client, name, { session }).acquire({ signal: stop.signal }).catch(stop.rethrow);
  const status =
    command.length === 0
      ? await hold(context, lock, stop.signal)
      : await runHolding(context, lock, command, stop.signal);
  const result = await lock.release();
  if (!result.released) throw new CommandError(result.lost.message);
  if (status !== 0) throw new SilentExit(status);
}

async function hold(context: CommandContext, lock: HeldLock, stop: AbortSignal): Promise<number> {
  const response = await context.call(methods.kv.range, singleKey(lock.key));
  if (response.kvs.length === 0) throw new CommandError("lock lost on init");
  await context.print({ kind: "get", response, isValueOnly: false });
  await aborted(stop, lock.signal);
  return 0;
}

/** Runs the command, and sends it SIGTERM if the lock is lost, because mutual exclusion no longer holds. */
async function runHolding(
  context: CommandContext,
  lock: HeldLock,
  command: readonly string[],
  stop: AbortSignal,
): Promise<number> {
  const [program = "", ...args] = command;
  const child = spawn(program, args, {
    stdio: "inherit",
    env: { ...context.io.environment, ETCD_LOCK_KEY: lock.key, ETCD_LOCK_REV: String(lock.token) },
  });
  const end = (): void => {
    child.kill("SIGTERM");
  };
  lock.signal.addEventListener("abort", end);
  stop.addEventListener("abort", end);
  try {
    return await new Promise<number>((resolve, reject) => {
      child.once("error", (error) => reject(new CommandError(`failed to run ${program}: ${error.message}`)));
      child.once("exit", (code, signal) => {
        if (code === 0) return resolve(0);
        context.warn(`Error: ${signal === null ? `exit status ${code}` : `signal: ${signal}`}`);
        resolve(code ?? exitStatus.error);
      });
    });
  } catch (error) {
    await lock.release();
    throw error;
  } finally {
    lock.signal.removeEventListener("abort", end);
    stop.removeEventListener("abort", end);
  }
}
