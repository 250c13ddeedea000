// `watch`: prints the events of a key or range until interrupted, and optionally runs a command for each event. With
// -i, reads watch requests from stdin, one per line.

import { constants } from "node:os";
import { goQuote } from "../../../lib/text/go-text.ts";
import { variableText } from "../../../lib/text/value-syntax.ts";
import { WatchResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import type { wireKv } from "../../../sdk/for-recipes.ts";
import { bytesCodec, type KeyOrRange, QuorateError, type Watch, type WatchEvent } from "../../../sdk/index.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError, exitStatus, SilentExit } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { type Environment, FlagValues } from "../client/flag-values.ts";
import { toRange } from "../client/key-range.ts";
import { LineReader } from "../client/line-reader.ts";
import { parseCommandArguments } from "../client/parse-command.ts";
import { splitWords } from "../client/split-words.ts";
import { flag } from "../flag.ts";
import { passEnvFlag, programEnvironment, rejectProgramFlags, stopTimeoutFlag } from "../process/environment.ts";
import { Program, type ProgramOptions } from "../process/program.ts";
import { SignalForwarder } from "../process/signals.ts";

/** A parsed watch request. */
interface WatchCommand {
  readonly keys: KeyOrRange;
  readonly flags: FlagValues;
  /** The command to run for each event; empty if there is none. */
  readonly exec: readonly string[];
}

const watchFlags = [
  flag.boolean("prefix", "Watch all keys with the prefix <key>"),
  flag.integer("rev", "Revision to start watching from; 0 for new events only"),
  flag.boolean("prev-kv", "Also print the key-value pair from before each event"),
  flag.boolean("progress-notify", "Print periodic progress notifications"),
  flag.boolean("interactive", "Read watch requests from stdin", "false", { short: "i" }),
];

export const commands: readonly Command[] = [
  {
    name: "watch",
    usage: "[key] [range_end] [-- command args...]",
    summary: "Watches a key or a range of keys for changes",
    details:
      "The command runs once per event, with ETCD_WATCH_REVISION, ETCD_WATCH_EVENT_TYPE, ETCD_WATCH_KEY " +
      "and ETCD_WATCH_VALUE in its environment. The key and range end can also be set by " +
      "ETCDCTL_WATCH_KEY and ETCDCTL_WATCH_RANGE_END. With -i, each input line is either `watch [flags] " +
      "<key> [range_end] [-- command]` or `progress`.",
    flags: [...watchFlags, stopTimeoutFlag, passEnvFlag],
    run,
  },
];

async function run(context: CommandContext): Promise<void> {
  const isInteractive = context.flags.boolean("interactive");
  const command = isInteractive
    ? undefined
    : readWatch(context.args, context.dashAt, context.flags, context.io.environment);
  if (command?.exec.length === 0) rejectProgramFlags(context, "a command");
  using programs = new RunningPrograms();
  await Promise.race([
    command === undefined ? runInteractive(context, programs) : runWatch(context, command, programs),
    programs.stopped,
  ]);
}

/** Passes termination signals to the commands that are running, and ends this process by the signal after them. */
class RunningPrograms implements Disposable {
  #reject!: (error: Error) => void;
  /** Rejects if the signal did not end the process, as with PID 1. */
  readonly stopped = new Promise<never>((_, reject) => (this.#reject = reject));
  /**
   * Installed for the first command. The handlers stay between two commands, because removing one discards a signal that
   * it has not handled yet.
   */
  #signals: SignalForwarder | undefined;
  readonly #running = new Set<Program>();
  #isStopping = false;

  async forward(name: NodeJS.Signals): Promise<void> {
    this.#isStopping = true;
    for (const program of this.#running) program.forward(name);
    await Promise.all([...this.#running].map(({ ended }) => ended));
    this[Symbol.dispose]();
    process.kill(process.pid, name);
    this.#reject(new SilentExit(128 + constants.signals[name]));
  }

  /** Runs a command, and returns why it failed, if it did. */
  async run(command: readonly string[], options: ProgramOptions): Promise<string | undefined> {
    if (this.#isStopping) return this.stopped;
    this.#signals ??= new SignalForwarder();
    this.#signals.forwardAllTo(this);
    const program = await Program.start(command, options).catch((error: Error) => error);
    if (program instanceof Error) return program.message;
    this.#running.add(program);
    await program.ended;
    this.#running.delete(program);
    return this.#isStopping ? this.stopped : program.failure;
  }

  [Symbol.dispose](): void {
    this.#signals?.[Symbol.dispose]();
  }
}

function readWatch(
  args: readonly string[],
  dashAt: number | undefined,
  flags: FlagValues,
  environment: Environment,
): WatchCommand {
  const typed = args.slice(0, dashAt ?? args.length);
  const exec = dashAt === undefined ? [] : args.slice(dashAt);
  const variable = (name: string): string =>
    variableText(environment[`QUORATECTL_${name}`] ?? environment[`ETCDCTL_${name}`]) ?? "";
  const key = variable("WATCH_KEY");
  const end = variable("WATCH_RANGE_END");
  if (key !== "" && typed.length > 0) throw badArguments("bad number of arguments (found conflicting environment key)");
  if (typed.length === 0 && end !== "" && key === "") throw badArguments("bad number of arguments");
  const [first, last, ...more] = key === "" ? typed : end === "" ? [key] : [key, end];
  if (first === undefined || more.length > 0) throw badArguments("bad number of arguments");
  const isPrefix = flags.boolean("prefix");
  if (isPrefix && last !== undefined) throw badArguments("`range_end` and `--prefix` are mutually exclusive");
  const range = toRange(first, last, { isPrefix, isFromKey: false });
  return { keys: keysOf(range), flags, exec };
}

function keysOf({ key, rangeEnd }: ReturnType<typeof toRange>): KeyOrRange {
  if (rangeEnd.length === 0) return key;
  return rangeEnd.length === 1 && rangeEnd[0] === 0 ? { from: key } : { from: key, to: rangeEnd };
}

async function startWatch(context: CommandContext, { keys, flags }: WatchCommand, withProgress: boolean) {
  const revision = flags.integer("rev");
  if (revision < 0n) throw badArguments(`invalid --rev: expected a non-negative revision, got ${revision}`);
  const client = await context.client();
  return client.watch(keys, {
    codec: bytesCodec,
    previous: flags.boolean("prev-kv"),
    progress: withProgress || flags.boolean("progress-notify"),
    resync: "error",
    ...(revision > 0n ? { startRevision: revision } : {}),
  });
}

async function runWatch(context: CommandContext, command: WatchCommand, programs: RunningPrograms): Promise<void> {
  const watch = await startWatch(context, command, false);
  await readEvents(context, watch, command, programs, () => command.flags.boolean("progress-notify"));
}

/** Prints events until stdout is closed. Rejects if the server cancels the watch. */
async function readEvents(
  context: CommandContext,
  watch: Watch<Uint8Array>,
  { exec }: WatchCommand,
  programs: RunningPrograms,
  isProgressWanted: () => boolean,
): Promise<void> {
  try {
    for await (const batch of watch) {
      if (batch.kind === "progress") {
        if (isProgressWanted()) await context.out.write(`progress notify: ${batch.revision}\n`);
        continue;
      }
      const response = WatchResponse.create({ header: batch.header, events: batch.events.map(toWire) });
      await context.print({ kind: "watch", response });
      for (const event of batch.events) if (exec.length > 0) await runFor(event, exec, context, programs);
      if (context.out.isGone) return;
    }
  } catch (error) {
    if (!(error instanceof QuorateError)) throw error;
    const reason =
      error.code === "COMPACTED" ? "etcdserver: mvcc: required revision has been compacted" : error.message;
    context.warn(`watch was canceled (${reason})`);
    throw new CommandError("watch is canceled by the server", exitStatus.interrupted, { cause: error });
  }
}

const none = new Uint8Array(0);

function toWire(event: WatchEvent<Uint8Array>): wireKv.Event {
  if (event.type === "delete") {
    const { keyBytes: key, modRevision } = event;
    const kv = { key, modRevision, createRevision: 0n, version: 0n, value: none, lease: 0n };
    return { type: 1, kv, prevKv: event.previous === undefined ? undefined : kvOf(event.previous) };
  }
  const previous = event.type === "put" ? event.previous : undefined;
  return { type: 0, kv: kvOf(event.kv), prevKv: previous === undefined ? undefined : kvOf(previous) };
}

type SdkKeyValue = Extract<WatchEvent<Uint8Array>, { type: "put" }>["kv"];

const kvOf = ({ keyBytes, createRevision, modRevision, version, value, leaseId }: SdkKeyValue): wireKv.KeyValue => ({
  key: keyBytes,
  createRevision,
  modRevision,
  version,
  value,
  lease: leaseId,
});

/** Runs the command with the event in its environment. Key and value are quoted because they can contain any byte. */
async function runFor(
  event: WatchEvent<Uint8Array>,
  exec: readonly string[],
  context: CommandContext,
  programs: RunningPrograms,
): Promise<void> {
  const value = event.type === "delete" ? none : event.kv.value;
  const failure = await programs.run(exec, {
    environment: {
      ...programEnvironment(context),
      ETCD_WATCH_REVISION: String(event.modRevision),
      ETCD_WATCH_EVENT_TYPE: goQuote(event.type === "delete" ? "DELETE" : "PUT"),
      ETCD_WATCH_KEY: goQuote(event.keyBytes),
      ETCD_WATCH_VALUE: goQuote(value),
    },
    stopTimeoutMs: context.flags.durationMs("stop-timeout"),
    // The command may start a server in the background.
    leftovers: "leave",
    stdio: ["ignore", "inherit", "inherit"],
    warn: (text) => context.warn(text),
  });
  if (failure === undefined) return;
  // The arguments may contain a secret, such as a header for curl.
  context.warn(`command [${goQuote(exec[0]!)}] error (${failure})`);
  throw new SilentExit(exitStatus.error);
}

/**
 * Reads commands from stdin: `watch [flags] <key> [range_end] [-- command]` starts a watch, and `progress` requests a
 * progress notification. Stops at EOF or when any watch fails.
 */
async function runInteractive(context: CommandContext, programs: RunningPrograms): Promise<void> {
  const lines = new LineReader(context.io.input);
  const running: Promise<never>[] = [];
  let first: Watch<Uint8Array> | undefined;
  let progressRequests = 0;
  for (;;) {
    const line = await Promise.race([lines.next(), ...running]);
    if (line === undefined) {
      throw new CommandError("error reading watch request line: EOF", exitStatus.invalidInput);
    }
    const [word, ...rest] = splitWords(line);
    if (word === undefined) continue;
    if (word === "progress") {
      progressRequests += 1;
      first?.requestProgress();
      continue;
    }
    if (word !== "watch") {
      context.warn(`Invalid command ${line} (only support watch and progress)`);
      continue;
    }
    try {
      const { given, args, dashAt } = parseCommandArguments(rest, watchFlags, ["watch"]);
      const command = readWatch(args, dashAt, new FlagValues(watchFlags, given, {}, []), context.io.environment);
      const watch = await startWatch(context, command, true);
      first ??= watch;
      const isProgressWanted = (): boolean => {
        if (command.flags.boolean("progress-notify")) return true;
        return first === watch && progressRequests > 0 && progressRequests-- > 0;
      };
      running.push(
        readEvents(context, watch, command, programs, isProgressWanted).then(() => {
          throw new SilentExit(0);
        }),
      );
    } catch (error) {
      if (!(error instanceof CommandError)) throw error;
      context.warn(`Invalid command ${line} (${error.message})`);
    }
  }
}
