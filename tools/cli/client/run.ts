// Runs one client command: parses the command line, runs the command, and maps errors to a message and an exit status.

import { escapeControlsInLines } from "../../../lib/text/escape-controls.ts";
import { grpcStatus } from "../../../sdk/connection/grpc-status.ts";
import { AuthError, QuorateError } from "../../../sdk/errors.ts";
import { localCredentials, needsSudo, pkiDirOf } from "../credentials/local-credentials.ts";
import { withTlsFlags } from "../credentials/tls-advice.ts";
import { withNpxPrefix } from "../npx-prefix.ts";
import { createPrinter } from "../printers/printer.ts";
import { withTerminal } from "../terminal.ts";
import type { Command } from "./command.ts";
import { CommandError, exitStatus, SilentExit, UnfinishedError } from "./command-error.ts";
import { commandTable } from "./commands-table.ts";
import { withDialFlag } from "./connect.ts";
import { CommandContext } from "./context.ts";
import { type Environment, FlagValues } from "./flag-values.ts";
import { globalFlags } from "./global-flags.ts";
import type { Io } from "./io.ts";
import { Output } from "./output.ts";
import { checkResultFormat } from "./output-format.ts";
import { flagsOf, type Parsed, parseCommand, UsageError } from "./parse-command.ts";
import { scopeOf } from "./scope.ts";
import { resolveNamespace, selectContext, targetNotice } from "./select-context.ts";
import { servicePrefixWarning, variableWarnings } from "./variables.ts";

/** Resolves with the exit status. */
export async function runClient(args: readonly string[], io: Io): Promise<number> {
  const out = new Output(io.output);
  try {
    const parsed = await parseCommand(args, commandTable);
    if (parsed.kind === "help") {
      const { helpText } = await import("./help.ts");
      await out.write(await withTerminal(io, () => helpText(parsed.words)));
    } else await withTerminal(io, () => runCommand(parsed, io, out));
    await out.flush();
    out.check();
    return 0;
  } catch (error) {
    await out.flush();
    return report(error, io);
  }
}

async function runCommand(
  { command, given, args, dashAt }: Extract<Parsed<Command>, { kind: "command" }>,
  io: Io,
  out: Output,
): Promise<void> {
  const globals = command.isStandalone ? [] : globalFlags.map(({ name }) => name).filter((name) => name !== "help");
  const isClient = !command.isStandalone && scopeOf(command.name) !== "local";
  if (isClient) {
    for (const warning of variableWarnings(io.environment)) io.errors.write(`${warning}\n`);
  }
  const explicit = new FlagValues(flagsOf(command), given, io.environment, globals);
  const selection = command.isStandalone ? undefined : selectContext(command.name, explicit, io.environment);
  // A context never gains the root certificate of the local member.
  const local = selection && !selection.context ? localCredentials(command.name, explicit, io.environment) : undefined;
  const flags = new FlagValues(
    flagsOf(command),
    given,
    { ...selection?.environment, ...local },
    globals,
    selection?.context,
  );
  const prefixWarning = isClient && servicePrefixWarning(io.environment, flags.string("service-prefix"));
  if (prefixWarning) io.errors.write(`${prefixWarning}\n`);
  const namespace = selection === undefined ? "" : resolveNamespace(command.name, flags);
  const notice = selection && targetNotice(command.name, flags, selection, namespace);
  const format = flags.isSet("write-out") ? flags.string("write-out") : "simple";
  const printer = await createPrinter(format, !command.isStandalone && flags.boolean("hex"));
  await using context = new CommandContext({ commandTable, args, dashAt, flags, io, out, namespace }, printer);
  checkResultFormat(command.name, context);
  if (notice !== undefined) context.warn(notice);
  try {
    await command.run(context);
  } catch (error) {
    const reason = error instanceof CommandError ? error.cause : error;
    const isDenied = reason instanceof AuthError && reason.code === "PERMISSION_DENIED";
    // The advice loads the recipes, which most commands do not need.
    const advice = isDenied ? await import("./permission-advice.ts") : undefined;
    const declaration = advice?.permissionAdvice(command.uses, args.slice(0, dashAt));
    if (declaration !== undefined)
      throw new CommandError(`${messageOf(error)}\n${declaration}`, exitStatus.error, { cause: error });
    const explain = (cause: unknown): unknown => withConnectionAdvice(cause, context, explicit, local);
    const failure = error instanceof UnfinishedError ? withRemedy(error, explain) : explain(error);
    if (failure instanceof CommandError || failure instanceof QuorateError)
      failure.message = withDialFlag(failure.message, flags);
    throw failure;
  }
}

function withRemedy(
  { message, hasChanged, cause }: UnfinishedError,
  explain: (cause: unknown) => unknown,
): CommandError {
  // A command that has begun its changes had the right endpoints and credentials.
  const explained = hasChanged ? cause : explain(cause);
  const remedy = hasChanged
    ? "Some changes may have been made. Run the same command again, in the same directory, to finish them."
    : `${adviceFor(explained)}Nothing was changed. Run the same command again when the cluster is available.`;
  return new CommandError(`${message}: ${messageOf(explained)}\n${remedy}`, statusOf(explained), { cause });
}

/**
 * Adds to a connection failure where the endpoints and credentials came from. Returns other errors as they are.
 *
 * @param explicit The flags without the defaults of a context or of the local member.
 * @param local The defaults of the local member, if they are used.
 */
function withConnectionAdvice(
  error: unknown,
  { flags, io }: CommandContext,
  explicit: FlagValues,
  local: Environment | undefined,
): unknown {
  if (!isUnreachable(error) || isLeaderless(error)) return error;
  const advise = (message: string, advice: string): CommandError =>
    new CommandError(`${message}\n${advice}`, exitStatus.badConnection, { cause: error });
  const message = messageOf(error);
  // The SDK reports this as an outage, because it keeps trying until the file is replaced.
  const revoked = /client certificate \w+ is revoked/.exec(message);
  if (revoked) {
    const advice = "Replace it. With managed certificates, run quorate app reissue or quorate cert issue on a member.";
    return advise(`the ${revoked[0]}`, advice);
  }
  if (local === undefined && !flags.isSet("endpoints") && needsSudo())
    return advise(message, "The credentials of the member on this machine are readable only by root; use sudo.");
  if ((flags.context ?? local?.["QUORATECTL_ENDPOINTS"]) === undefined) return error;
  const advice = flags.context
    ? `The endpoints are those of context ${flags.context.name}; for another cluster, set --context.`
    : `The endpoints are those in ${pkiDirOf(explicit, io.environment)}; for another cluster, set --endpoints.`;
  return advise(message, advice);
}

function report(thrown: unknown, { errors, environment }: Io): number {
  const error = firstOf(thrown);
  if (error instanceof SilentExit) return error.status;
  const write = (text: string): void => void errors.write(escapeControlsInLines(text));
  if (error instanceof UsageError) {
    const help = ["quorate", ...error.words, "--help"].join(" ");
    write(`Error: ${error.message}\n${withNpxPrefix(`Run '${help}' for usage.`, environment)}\n`);
    return error.status;
  }
  write(withNpxPrefix(`Error: ${messageOf(error)}\n${adviceFor(error)}`, environment));
  return statusOf(error);
}

/** Returns the original error. If disposal also fails, `await using` wraps both errors in a SuppressedError. */
function firstOf(error: unknown): unknown {
  const isBoth = error instanceof Error && error.name === "SuppressedError" && "suppressed" in error;
  return isBoth ? firstOf(error.suppressed) : error;
}

/** Returns a CLI-specific hint for errors from the server or the SDK, or an empty string. */
function adviceFor(error: unknown): string {
  if (error instanceof AuthError && messageOf(error).endsWith("user name is empty")) {
    return "Authentication is enabled: log in with --user NAME.\n";
  }
  // The first line is etcdctl's. The SDK knows which permissions the request needs.
  const required = error instanceof AuthError ? error.requiredPermissions : undefined;
  if (required !== undefined) return `The request needs ${required}.\n`;
  if (error instanceof CommandError || !isUnreachable(error) || isLeaderless(error)) return "";
  // A certificate error means that a member was reached.
  if (messageOf(error).includes("certificate")) return "";
  return "To start a member, run quorate; to connect to a different address, set --endpoints.\n";
}

function messageOf(error: unknown): string {
  // Use the server's message: the SDK's wrapper refers to client options, not to flags.
  if (error instanceof AuthError && error.cause instanceof Error) return error.cause.message;
  if (error instanceof CommandError) return error.message;
  if (error instanceof QuorateError) return withTlsFlags(error.message, "");
  return error instanceof Error ? (error.stack ?? error.message) : String(error);
}

function statusOf(error: unknown): number {
  if (error instanceof CommandError) return error.status;
  if (!(error instanceof QuorateError)) return exitStatus.error;
  return isUnreachable(error) || error.code === "AUTH_FAILED" ? exitStatus.badConnection : exitStatus.error;
}

/**
 * Whether no member was reached, within the dial timeout or within a shorter command timeout. An UNAVAILABLE status
 * returned by a member has no `cause`.
 */
function isUnreachable(error: unknown): boolean {
  if (!(error instanceof QuorateError) || error.cause === undefined) return false;
  return error.code === "UNAVAILABLE" || (error.code === "TIMEOUT" && error.grpcStatus === grpcStatus.unavailable);
}

/** The endpoints are right in that case, and the SDK's message has the remedy. */
const isLeaderless = (error: unknown): boolean => messageOf(error).includes(" has no leader, ");
