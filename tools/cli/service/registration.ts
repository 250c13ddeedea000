// The registration of `service register` and `run`, which lasts as long as their program.
import { sleep } from "../../../lib/time/timers.ts";
import { type RegisterOptions, type Registration, Registry } from "../../../recipes/for-tools.ts";
import type { Client } from "../../../sdk/index.ts";
import { minSessionTtlMs } from "../../../sdk/internal/ttl.ts";
import { badArguments } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { aborted } from "../client/until-signal.ts";
import { flag } from "../flag.ts";
import { escapeControls } from "../printers/report.ts";
import type { SignalForwarder } from "../process/signals.ts";
import type { Supervisor } from "../process/supervisor.ts";
import { advise } from "./arguments.ts";
import { readCheck } from "./checks.ts";

export const ttlFlag = flag.duration("ttl", "Lease TTL; the instance expires if keepalives stop for this long", "15s");

export const drainDelayFlag = flag.duration(
  "drain-delay",
  "Delay between deregistering and signaling the program, so that clients stop using it",
  "1s",
);

/** Such a program must not share the terminal, because Ctrl-C would reach it before the drain. */
export const drainsFirst = ({ flags }: CommandContext): boolean => flags.durationMs("drain-delay") !== 0;

/** The SDK would report a TTL that is too short only after the program has started. */
export function readTtlMs({ flags }: CommandContext): number {
  const [ttlMs, minTtlMs] = [flags.durationMs("ttl"), minSessionTtlMs()];
  if (ttlMs < minTtlMs) throw badArguments(`invalid --ttl: expected at least ${minTtlMs / 1000}s`);
  return ttlMs;
}

export const registryFor = (context: CommandContext, client: Client): Registry =>
  new Registry(client, { session: { ttl: `${readTtlMs(context)}ms` } });

/** Validates the other registration flags before anything is started. */
export function readRegistration(context: CommandContext, instance: RegisterOptions): RegisterOptions {
  const check = readCheck(context);
  readTtlMs(context);
  // The command runs until it is stopped, so it outlasts an outage of any length.
  return { ...instance, ...(check === undefined ? {} : { check }), timeout: Number.POSITIVE_INFINITY };
}

/** A program that has started. */
export type Supervised = Pick<Supervisor, "exiting" | "ended" | "forward" | "stop">;

interface RegisteredProgram {
  readonly client: Client;
  readonly options: RegisterOptions;
  readonly program: Supervised;
  readonly signals: SignalForwarder;
}

/**
 * Registers a program until its first process has exited. A termination signal is forwarded after a drain. Returns the
 * closed registration, whose session is still open.
 */
export async function keepRegistered(
  context: CommandContext,
  { client, options, program, signals }: RegisteredProgram,
): Promise<Registration | undefined> {
  const { exiting } = program;
  const isOver = AbortSignal.any([exiting, signals.stop]);
  const registration = await registryFor(context, client)
    .register({ ...options, signal: isOver })
    .catch(async (error: unknown) => {
      if (isOver.aborted) return undefined;
      context.warn("registration failed; stopping the program");
      program.stop();
      await program.ended;
      return advise(context, "readwrite", `${options.service}/`)(error);
    });
  if (registration !== undefined) {
    context.warn(`${options.service} at ${registration.address} is registered`);
    reportStates(context, registration);
  }
  await aborted(isOver);
  if (!exiting.aborted && registration !== undefined) {
    const signal = AbortSignal.any([exiting, signals.forceStop]);
    await registration.drain({ signal }).catch((error: Error) => {
      // The program's exit cancels the drain, and `deregister` then reports whether the instance is gone.
      if (!exiting.aborted) context.warn(error.message);
    });
    await sleep(client.clock, context.flags.durationMs("drain-delay"), signal);
  }
  signals.forwardAllTo(program);
  await aborted(exiting);
  // The instance is deregistered while the processes that the program left behind are being stopped.
  if (registration !== undefined) await deregister(context, registration);
  return registration;
}

export const failed = "failed to register and will not be retried";

export function reportStates(context: CommandContext, registration: Registration): void {
  const { service, address } = registration;
  const report = (text: string): void => context.warn(escapeControls(`${service} at ${address} ${text}`));
  registration.on("state", (state, previous) => {
    if (state === "failed") report(failed);
    else if (state === "replaced") report("was replaced by another registration with the same --id, until that ends");
    else if (state === "unhealthy") report(`is unhealthy: ${textOf(registration.checkFailure)}`);
    else if (state === "drained") report("is drained");
    else if (state === "registered" && previous !== "suspended") report("is registered again");
    else if (state === "suspended") report("is registered, but the cluster is unavailable");
  });
}

const textOf = (failure: unknown): string =>
  `health check failed: ${failure instanceof Error ? failure.message : failure}`;

export const deregister = (context: CommandContext, registration: Registration): Promise<void> =>
  registration.close().catch((error: Error) => context.warn(error.message));
