// The state of a running command: arguments, flags, output, and clients that are created on demand.

import { escapeControlsInLines } from "../../../lib/text/escape-controls.ts";
import type { RpcMethod } from "../../../sdk/for-recipes.ts";
import type { CallOptions, Client, ClientOptions } from "../../../sdk/index.ts";
import type { Done, Printable, PrintableKind } from "../printers/printable.ts";
import type { Printer } from "../printers/printer.ts";
import type { CommandTable } from "./command-description.ts";
import { badArguments } from "./command-error.ts";
import {
  connectTo,
  connectToContext,
  connectToDestination,
  findEndpoints,
  readClientOptions,
  withDialFlag,
} from "./connect.ts";
import type { FlagValues } from "./flag-values.ts";
import type { Io } from "./io.ts";
import type { Output } from "./output.ts";
import { ProgressBar } from "./progress-bar.ts";

type CommandState = Pick<CommandContext, "commandTable" | "args" | "dashAt" | "flags" | "io" | "out" | "namespace">;

export class CommandContext implements AsyncDisposable {
  /** The table of all commands, for `completion`. */
  readonly commandTable: CommandTable;
  /** Positional arguments, including those after `--`. */
  readonly args: readonly string[];
  /** Number of `args` that precede `--`; undefined if nothing follows `--`. */
  readonly dashAt: number | undefined;
  readonly flags: FlagValues;
  readonly io: Io;
  readonly out: Output;
  /** The namespace of this command's clients; empty if there is none, or if the command has no keys. */
  readonly namespace: string;
  readonly #printer: Printer;
  readonly #clients: Client[] = [];
  #options: Promise<Omit<ClientOptions, "endpoints">> | undefined;
  #client: Promise<Client> | undefined;

  constructor({ commandTable, args, dashAt, flags, io, out, namespace }: CommandState, printer: Printer) {
    this.commandTable = commandTable;
    this.args = args;
    this.dashAt = dashAt;
    this.flags = flags;
    this.io = io;
    this.out = out;
    this.namespace = namespace;
    this.#printer = printer;
  }

  /** The output format selected by --write-out. */
  get format(): Printer["format"] {
    return this.#printer.format;
  }

  /** Rejects more than `max` arguments, which would otherwise be ignored silently. */
  expectAtMost(max: number, message: string): void {
    if (this.args.length <= max) return;
    throw badArguments(`${message}, got ${this.args.length}; quote arguments that contain spaces`);
  }

  /** @throws CommandError if the selected output format does not support this kind of result. */
  checkPrintable(kind: PrintableKind): void {
    this.#printer.check(kind);
  }

  /** Prints a result in the selected output format. */
  async print(answer: Printable): Promise<void> {
    await this.out.write(this.#printer.print(answer));
  }

  /** Makes a unary call with the shared client and `--command-timeout`. */
  async call<Request, Response extends Done>(
    method: RpcMethod<Request, Response>,
    request: Request,
  ): Promise<Response> {
    return (await this.client()).raw.call(method, request, this.callOptions);
  }

  /** Makes a unary call whose response has only a header. The simple format prints `text`. */
  async callAndConfirm<Request>(method: RpcMethod<Request, Done>, request: Request, text: string): Promise<void> {
    await this.print({ kind: "done", response: await this.call(method, request), text, method });
  }

  /** Returns the only positional argument, or fails with `message`. */
  onlyArgument(message: string): string {
    if (this.args.length !== 1) throw badArguments(message);
    return this.args[0]!;
  }

  /** Creates a progress bar that is shown only if stderr is a terminal. */
  progressBar(title: string): ProgressBar {
    return new ProgressBar(title, { stream: this.io.errors, isTerminalOnly: true });
  }

  /** Writes a message to stderr, with control characters escaped. It may have several lines. */
  warn(message: string): void {
    this.io.errors.write(`${escapeControlsInLines(withDialFlag(message, this.flags))}\n`);
  }

  /** Returns the shared client for all endpoints. */
  client(): Promise<Client> {
    this.#client ??= findEndpoints(this.flags).then((endpoints) => this.connect(endpoints, { followMembership: true }));
    return this.#client;
  }

  endpoints(): Promise<readonly string[]> {
    return findEndpoints(this.flags);
  }

  /** Creates a client for the given endpoints only, unless `followMembership` is set. It is closed when the command ends. */
  async connect(
    endpoints: readonly string[],
    more: Pick<
      ClientOptions,
      "loadBalancingPolicy" | "lazy" | "storeReplacedPolicy" | "followMembership" | "namespace" | "session"
    > = {},
  ): Promise<Client> {
    this.#options ??= readClientOptions(this);
    const options = { ...(await this.#options), followMembership: false, ...more };
    return this.#keep(await connectTo(endpoints, this.flags, options));
  }

  /** Creates a client for the cluster described by the `--dest-*` flags. It is closed when the command ends. */
  async connectToDestination(endpoint: string): Promise<Client> {
    return this.#keep(await connectToDestination(endpoint, this.flags, this.io));
  }

  /**
   * Creates a client for another context, whatever the connection flags and variables of this command are. It is closed
   * when the command ends.
   *
   * @param namespace Replaces the namespace of the context.
   */
  async connectToContext(nameOrPath: string, namespace?: string): Promise<Client> {
    return this.#keep(await connectToContext(nameOrPath, this.flags, this.io, namespace));
  }

  #keep(client: Client): Client {
    // Keep the process alive while a command only waits, for example for a signal or a lease expiry.
    client.ref();
    this.#clients.push(client);
    return client;
  }

  /** Call options that apply --command-timeout. */
  get callOptions(): CallOptions {
    return { timeout: this.flags.durationMs("command-timeout") };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#clients.map((client) => client.close({ revokeLeases: false })));
  }
}
