// `service list|show|register`: queries the service registry and registers instances. The commands for operators are
// in `service/manage.ts`.

import { sleep } from "../../../lib/time/timers.ts";
import {
  checkedService,
  describeAbsence,
  inspectLeasedInstances,
  type RegisterOptions,
  type Registration,
  Registry,
} from "../../../recipes/for-tools.ts";
import type { Client } from "../../../sdk/index.ts";
import { minSessionTtlMs } from "../../../sdk/internal/ttl.ts";
import { checkServiceConfig } from "../../diagnostics/index.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError, SilentExit } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { aborted, onStop } from "../client/until-signal.ts";
import { flag } from "../flag.ts";
import type { Printable } from "../printers/printable.ts";
import { createPrinter } from "../printers/printer.ts";
import { escapeControls } from "../printers/report.ts";
import { passEnvFlag, programEnvironment, rejectProgramFlags, stopTimeoutFlag } from "../process/environment.ts";
import { Program } from "../process/program.ts";
import { SignalForwarder } from "../process/signals.ts";
import { advise, checked, instanceFlags, readInstance } from "../service/arguments.ts";
import { checkFlags, readCheck } from "../service/checks.ts";
import { manageCommands, noCheckerWarning } from "../service/manage.ts";
import { summarizeServices } from "../service/summary.ts";

const list: Command = {
  name: "service list",
  usage: "[prefix]",
  summary: "Lists the services that have instances",
  details:
    "Prints a table on a terminal and JSON otherwise; -w simple prints only the names. [prefix], such as shop/, " +
    "selects services by name.",
  async run(context) {
    context.expectAtMost(1, "service list takes at most a prefix");
    const [prefix = ""] = context.args;
    const registry = new Registry(await context.client());
    await using catalog = await registry
      .openCatalog({ startsWith: prefix, ...context.callOptions })
      .catch(advise(context, "read", prefix));
    const services = summarizeServices(catalog);
    await print(context, { kind: "service-list", services });
    const unchecked = services.filter(({ isCheckerMissing }) => isCheckerMissing).map(({ name }) => name);
    if (unchecked.length > 0) context.warn(noCheckerWarning(unchecked));
  },
};

const show: Command = {
  name: "service show",
  usage: "<name>",
  summary: "Shows the instances of a service and their health",
  details: "Prints a table on a terminal and JSON otherwise; -w simple prints only the addresses that receive traffic.",
  async run(context) {
    const [name] = context.args;
    if (name === undefined)
      throw badArguments("service show requires a service name: run quorate service list to see all services");
    context.expectAtMost(1, "service show takes one name");
    const client = await context.client();
    const service = checked(() => checkedService(name));
    const instances = await inspectLeasedInstances(client, service, context.callOptions).catch(
      advise(context, "read", `${service}/`),
    );
    for (const { text } of await checkServiceConfig(client, service, context.callOptions))
      context.warn(escapeControls(text));
    if (instances.length === 0) {
      throw new CommandError(
        `service ${describeAbsence(client, service)}: run quorate service list to see all services`,
      );
    }
    await print(context, { kind: "service-show", name, instances });
    if (instances.some(({ isCheckerMissing }) => isCheckerMissing)) context.warn(noCheckerWarning([name]));
  },
};

/** Without --write-out, prints a table on a terminal and JSON otherwise. */
async function print(context: CommandContext, result: Printable): Promise<void> {
  if (context.flags.isSet("write-out")) return context.print(result);
  const isTerminal = (context.io.output as Partial<NodeJS.WriteStream>).isTTY === true;
  const printer = await createPrinter(isTerminal ? "table" : "json", false);
  await context.out.write(printer.print(result));
}

const register: Command = {
  name: "service register",
  usage: "<name> [-- program args...]",
  summary: "Registers a service instance until interrupted, or while a program runs",
  details:
    "With a program: on SIGTERM, SIGINT or SIGQUIT, deregisters the instance, waits for --drain-delay, and then " +
    "forwards the signal to all processes of the program. A second signal skips the delay. Exits with the status of the program. If " +
    "this command is killed, the program is terminated too.\n\nExample: quorate service register billing " +
    "--address 10.0.0.7:8443 --check-http http://127.0.0.1:8443/health -- python app.py",
  flags: [
    ...instanceFlags,
    flag.duration("ttl", "Lease TTL; the instance expires if keepalives stop for this long", "15s"),
    ...checkFlags,
    flag.duration(
      "drain-delay",
      "Delay between deregistering and signaling the program, so that clients stop using it",
      "1s",
    ),
    stopTimeoutFlag,
    passEnvFlag,
  ],
  async run(context) {
    const { args, dashAt, flags } = context;
    const hasProgram = dashAt !== undefined;
    if (hasProgram ? dashAt !== 1 : args.length > 1) {
      throw badArguments(
        "service register takes one name, and a program after --: run quorate service register NAME --address HOST:PORT -- PROGRAM",
      );
    }
    if (hasProgram) return registerProgram(context, readRegistration(context));
    const unused = ["drain-delay", "stop-timeout"].find((name) => flags.isGiven(name));
    if (unused !== undefined) throw badArguments(`--${unused} requires a program after --`);
    if (!flags.isSet("check-command")) rejectProgramFlags(context, "a program after --, or --check-command");
    return registerUntilInterrupted(context, readRegistration(context));
  },
};

async function registerUntilInterrupted(context: CommandContext, options: RegisterOptions): Promise<void> {
  using stop = onStop();
  const registry = registryFor(context, await context.client());
  const registration = await registry.register({ ...options, signal: stop.signal }).catch((error: unknown) => {
    if (stop.signal.aborted) throw new SilentExit(0);
    return advise(context, "readwrite", `${options.service}/`)(error);
  });
  await context.out.write(`${registration.key}\n`);
  reportStates(context, registration);
  const over = new AbortController();
  registration.once("close", () => over.abort());
  await aborted(stop.signal, over.signal);
  await leave(context, registration);
  if (!stop.signal.aborted) throw new CommandError(`${options.service} at ${registration.address} ${failed}`);
}

async function registerProgram(context: CommandContext, options: RegisterOptions): Promise<void> {
  const { args, flags } = context;
  // Start the program even if the cluster is unreachable. It is registered once the cluster is available.
  const client = await context.connect(await context.endpoints(), { lazy: true, followMembership: true });
  const drainMs = flags.durationMs("drain-delay");
  using signals = new SignalForwarder();
  const program = await Program.start(args.slice(1), {
    environment: programEnvironment(context),
    stopTimeoutMs: flags.durationMs("stop-timeout"),
    leftovers: "stop",
    // Ctrl-C would reach the program before the drain.
    sharesTerminal: drainMs === 0,
    warn: (text) => context.warn(text),
  });
  signals.forwardOthersTo(program);
  const over = new AbortController();
  // The instance is deregistered while the processes that the program left behind are being stopped.
  void program.exited.then(() => over.abort());

  const isOver = AbortSignal.any([over.signal, signals.stop]);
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
  if (!over.signal.aborted && registration !== undefined) {
    const signal = AbortSignal.any([over.signal, signals.forceStop]);
    await registration.drain({ signal }).catch((error: Error) => {
      // The program's exit cancels the drain, and `leave` then reports whether the instance is gone.
      if (!over.signal.aborted) context.warn(error.message);
    });
    await sleep(client.clock, drainMs, signal);
  }
  signals.forwardAllTo(program);
  await program.exited;
  if (registration !== undefined) await leave(context, registration);
  const status = await program.ended;
  if (status !== 0) throw new SilentExit(status);
}

const registryFor = ({ flags }: CommandContext, client: Client): Registry =>
  new Registry(client, { session: { ttl: `${flags.durationMs("ttl")}ms` } });

/** The SDK would report a shorter TTL only after the program has started. */
const minTtlMs = minSessionTtlMs();

/** Validates all registration flags before anything is started. */
function readRegistration(context: CommandContext): RegisterOptions {
  const instance = readInstance(context, "register");
  const check = readCheck(context);
  if (context.flags.durationMs("ttl") < minTtlMs)
    throw badArguments(`invalid --ttl: expected at least ${minTtlMs / 1000}s`);
  // The command runs until it is stopped, so it outlasts an outage of any length.
  return { ...instance, ...(check === undefined ? {} : { check }), timeout: Number.POSITIVE_INFINITY };
}

const failed = "failed to register and will not be retried";

function reportStates(context: CommandContext, registration: Registration): void {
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

async function leave(context: CommandContext, registration: Registration): Promise<void> {
  await registration.close().catch((error: Error) => context.warn(error.message));
  await registration.session?.close();
}

export const commands: readonly Command[] = [list, show, register, ...manageCommands];
