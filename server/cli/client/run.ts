// Runs one client command: reads the command line, loads the command, turns what went wrong into words on standard error
// and an exit status.
import { AuthError, ClientError } from "../../../sdk/index.ts";
import { createPrinter } from "../printers/printer.ts";
import { asCalled } from "../program-name.ts";
import { CommandError, exitStatus, SilentExit } from "./command-error.ts";
import { commands } from "./commands-table.ts";
import { CommandContext } from "./context.ts";
import { FlagValues } from "./flag-values.ts";
import { globalFlags } from "./global-flags.ts";
import type { Io } from "./io.ts";
import { Output } from "./output.ts";
import { flagsOf, type Parsed, parseCommand, UsageError } from "./parse-command.ts";
import { withTlsFlags } from "./tls-advice.ts";

/** Resolves with the exit status. */
export async function runClient(args: readonly string[], io: Io): Promise<number> {
  const out = new Output(io.output);
  try {
    const parsed = parseCommand(args, commands);
    if (parsed.kind === "help") {
      const { helpText } = await import("./help.ts");
      await out.write(await helpText(parsed.words));
    } else await runCommand(parsed, io, out);
    await out.flush();
    return 0;
  } catch (error) {
    await out.flush();
    return tell(error, io);
  }
}

async function runCommand(
  { command, given, args, dashAt }: Extract<Parsed, { kind: "command" }>,
  io: Io,
  out: Output,
): Promise<void> {
  const globals = command.isService ? [] : globalFlags.map(({ name }) => name).filter((name) => name !== "help");
  const flags = new FlagValues(flagsOf(command), given, io.environment, globals);
  const printer = command.isService
    ? createPrinter("simple", false)
    : createPrinter(flags.text("write-out"), flags.boolean("hex"));
  const loaded = await command.load();
  await using context = new CommandContext({ commands, args, dashAt, flags, io, out, printer });
  await loaded.run(context);
}

function tell(thrown: unknown, { errors, environment }: Io): number {
  const error = firstOf(thrown);
  if (error instanceof SilentExit) return error.status;
  if (error instanceof UsageError) {
    const help = ["quorate", ...error.words, "--help"].join(" ");
    errors.write(`Error: ${error.message}\n${asCalled(`Run '${help}' for usage.`, environment)}\n`);
    return error.status;
  }
  errors.write(asCalled(`Error: ${messageOf(error)}\n${adviceFor(error)}`, environment));
  return statusOf(error);
}

/** What went wrong first: where cleaning up failed too, `await using` throws both as one. */
function firstOf(error: unknown): unknown {
  const isBoth = error instanceof Error && error.name === "SuppressedError" && "suppressed" in error;
  return isBoth ? firstOf(error.suppressed) : error;
}

/** A line with what to do next, where the message is the server's or the SDK's and cannot know the commands. */
function adviceFor(error: unknown): string {
  if (error instanceof AuthError && messageOf(error).endsWith("user name is empty")) {
    return "The cluster has accounts: say who you are with --user NAME.\n";
  }
  if (error instanceof CommandError || !isUnreached(error)) return "";
  // Whoever finds fault with a certificate has found a member.
  if (messageOf(error).includes("certificate")) return "";
  return "To start a member, type quorate; to use another one, say where it listens with --endpoints.\n";
}

function messageOf(error: unknown): string {
  // What the SDK adds is for those who write programs; who types commands knows `--user`.
  if (error instanceof AuthError && error.cause instanceof Error) return error.cause.message;
  if (error instanceof CommandError) return error.message;
  if (error instanceof ClientError) return withTlsFlags(error.message, "");
  return error instanceof Error ? (error.stack ?? error.message) : String(error);
}

function statusOf(error: unknown): number {
  if (error instanceof CommandError) return error.status;
  if (!(error instanceof ClientError)) return exitStatus.error;
  return isUnreached(error) || error.code === "AUTH_FAILED" ? exitStatus.badConnection : exitStatus.error;
}

/** A member that answers "unavailable" was reached; without an answer there is a cause. */
const isUnreached = (error: unknown): boolean =>
  error instanceof ClientError && error.code === "UNAVAILABLE" && error.cause !== undefined;
