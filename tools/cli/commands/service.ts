// `service list|show|register`: queries the service registry and registers instances. The commands for operators are
// in `service/manage.ts`.

import {
  checkedService,
  describeAbsence,
  inspectLeasedInstances,
  type RegisterOptions,
  Registry,
} from "../../../recipes/for-tools.ts";
import { checkServiceConfig } from "../../diagnostics/index.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError, SilentExit } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { aborted, onStop } from "../client/until-signal.ts";
import type { Printable } from "../printers/printable.ts";
import { createPrinter } from "../printers/printer.ts";
import { escapeControls } from "../printers/report.ts";
import { passEnvFlag, programEnvironment, rejectProgramFlags, stopTimeoutFlag } from "../process/environment.ts";
import { SignalForwarder } from "../process/signals.ts";
import { Supervisor } from "../process/supervisor.ts";
import { advise, checked, instanceFlags, instanceOf } from "../service/arguments.ts";
import { describeCallers, findCallers } from "../service/callers.ts";
import { checkFlags } from "../service/checks.ts";
import { manageCommands, noCheckerWarning } from "../service/manage.ts";
import {
  deregister,
  drainDelayFlag,
  drainsFirst,
  failed,
  keepRegistered,
  readRegistration,
  registryFor,
  reportStates,
  ttlFlag,
} from "../service/registration.ts";
import { summarizeServices } from "../service/summary.ts";

const list: Command = {
  name: "service list",
  usage: "[prefix]",
  uses: { declaredIn: ["catalog"], isReadOnly: true },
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
  uses: { declaredIn: ["calls"], isReadOnly: true },
  summary: "Shows the instances of a service, their health, and its callers",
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
    const callers =
      formatOf(context) === "simple" ? undefined : await findCallers(client, service, context.callOptions);
    const callerLines = callers === undefined ? [] : describeCallers(callers).map(escapeControls);
    if (instances.length === 0) {
      const absence = `service ${describeAbsence(client, service)}: run quorate service list to see all services`;
      throw new CommandError([absence, ...callerLines].join("\n"));
    }
    await print(context, { kind: "service-show", name, instances, callers });
    if (formatOf(context) === "table") await context.out.write(`${callerLines.join("\n")}\n`);
    if (instances.some(({ isCheckerMissing }) => isCheckerMissing)) context.warn(noCheckerWarning([name]));
  },
};

/** Without --write-out, prints a table on a terminal and JSON otherwise. */
function formatOf({ flags, format, io }: CommandContext): string {
  if (flags.isSet("write-out")) return format;
  return (io.output as Partial<NodeJS.WriteStream>).isTTY === true ? "table" : "json";
}

async function print(context: CommandContext, result: Printable): Promise<void> {
  if (context.flags.isSet("write-out")) return context.print(result);
  await context.out.write((await createPrinter(formatOf(context), false)).print(result));
}

const register: Command = {
  name: "service register",
  usage: "<name> [-- program args...]",
  uses: { declaredIn: ["registers"] },
  summary: "Registers a service instance until interrupted, or while a program runs",
  details:
    "With a program: on SIGTERM, SIGINT or SIGQUIT, deregisters the instance, waits for --drain-delay, and then " +
    "forwards the signal to all processes of the program. A second signal skips the delay. Exits with the status of the program. If " +
    "this command is killed, the program is terminated too.\n\nExample: quorate service register billing " +
    "--address 10.0.0.7:8443 --check-http http://127.0.0.1:8443/health -- python app.py",
  flags: [...instanceFlags, ttlFlag, ...checkFlags, drainDelayFlag, stopTimeoutFlag, passEnvFlag],
  async run(context) {
    const { args, dashAt, flags } = context;
    const hasProgram = dashAt !== undefined;
    if (hasProgram ? dashAt !== 1 : args.length > 1) {
      throw badArguments(
        "service register takes one name, and a program after --: run quorate service register NAME --address HOST:PORT -- PROGRAM",
      );
    }
    if (hasProgram) return registerProgram(context, readRegistration(context, instanceOf(context, "register")));
    const unused = ["drain-delay", "stop-timeout"].find((name) => flags.isGiven(name));
    if (unused !== undefined) throw badArguments(`--${unused} requires a program after --`);
    if (!flags.isSet("check-command")) rejectProgramFlags(context, "a program after --, or --check-command");
    return registerUntilInterrupted(context, readRegistration(context, instanceOf(context, "register")));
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
  await deregister(context, registration);
  await registration.session?.close();
  if (!stop.signal.aborted) throw new CommandError(`${options.service} at ${registration.address} ${failed}`);
}

async function registerProgram(context: CommandContext, options: RegisterOptions): Promise<void> {
  // Start the program even if the cluster is unreachable. It is registered once the cluster is available.
  const client = await context.connect(await context.endpoints(), { lazy: true, followMembership: true });
  const supervisor = new Supervisor({
    command: context.args.slice(1),
    stopTimeoutMs: context.flags.durationMs("stop-timeout"),
    sharesTerminal: !drainsFirst(context),
    warn: (text) => context.warn(text),
  });
  using signals = new SignalForwarder();
  await supervisor.apply(programEnvironment(context));
  signals.forwardOthersTo(supervisor);
  const registration = await keepRegistered(context, { client, options, program: supervisor, signals });
  await registration?.session?.close();
  const status = await supervisor.ended;
  if (status !== 0) throw new SilentExit(status);
}

export const commands: readonly Command[] = [list, show, register, ...manageCommands];
