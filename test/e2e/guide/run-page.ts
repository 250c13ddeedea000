// Runs the code blocks of a page in order, each in its own process.
//
// A server or watcher followed by a `text` block may keep running until the end of the page. Any other program must exit
// before the next block starts. A `text` block must match the next output of one of the preceding programs.
import { chmodSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, delimiter, join } from "node:path";
import { freePorts } from "../../support/free-ports.ts";
import { quorateProgram } from "../../support/paths.ts";
import { waitFor } from "../../support/wait.ts";
import { longTimeouts } from "../../tools/cli/run-program.ts";
import { type Block, type Page, sourceName } from "./pages.ts";
import { Terminal } from "./terminal.ts";

/** The environment in which a page runs. */
export interface PageContext {
  /** Replaces `http://127.0.0.1:2379` in the page. */
  readonly endpoint: string;
  /** Directory of the `ts` blocks, as sources and compiled. */
  readonly programs: string;
  /** Working directory, private to this page. */
  readonly dir: string;
}

/** Ports of the page's example services. They may be in use, so they are replaced with free ports. */
const pagePorts = /\b8[0-9]{3}\b/g;
/** Commands to skip: the test provides the package and the server, and starts the programs itself. */
const skippedCommands = /^(npm .*|npx quorate)\n/gm;
/** Code that may run until it is stopped. */
const longRunning =
  /--watch|quorate registry serve|for await|for \(;;\)|\.listen\(|\.ref\(\)|const \w+ = startShards\(/;

/** Creates shims for `quorate`, `etcdctl` and `npx` and returns their directory. `etcdctl` runs Quorate's CLI. */
function createShims(dir: string): string {
  const commands = join(dir, "bin");
  mkdirSync(commands, { recursive: true });
  const quorate = `exec ${JSON.stringify(process.execPath)} ${JSON.stringify(quorateProgram)} "$@"`;
  for (const [name, line] of Object.entries({ quorate, etcdctl: quorate, npx: 'exec "$@"' })) {
    writeFileSync(join(commands, name), `#!/bin/sh\n${line}\n`);
    chmodSync(join(commands, name), 0o755);
  }
  return commands;
}

/** Returns a function that substitutes the test's endpoint, paths and ports into text from the page. */
async function createLocalizer({ text }: Page, { endpoint, dir }: PageContext): Promise<(text: string) => string> {
  const theirs = [...new Set(text.match(pagePorts))];
  const ours = await freePorts(theirs.length);
  const ports = new Map(theirs.map((port, index) => [port, String(ours[index])]));
  return (part) =>
    part
      .replaceAll("http://127.0.0.1:2379", endpoint)
      .replaceAll("/var/lib/", `${dir}/`)
      .replace(pagePorts, (port) => ports.get(port) ?? port);
}

interface Started {
  readonly where: string;
  readonly terminal: Terminal;
}

/** Runs the page and returns its failures, if any. */
export async function runPage(page: Page, context: PageContext): Promise<readonly string[]> {
  const local = await createLocalizer(page, context);
  const environment = {
    ...process.env,
    ...longTimeouts,
    PATH: `${createShims(context.dir)}${delimiter}${process.env["PATH"]}`,
    ETCDCTL_ENDPOINTS: context.endpoint,
    // Contexts that a page creates must not reach the user's own.
    XDG_CONFIG_HOME: context.dir,
    // Example tests must report to stdout, not to the parent test runner.
    NODE_TEST_CONTEXT: undefined,
  };
  const start = (block: Block): Terminal => {
    const output = join(context.dir, `${block.line}.output`);
    if (block.language === "sh") {
      const commands = local(block.code.replace(skippedCommands, ""));
      return new Terminal(output, "sh", ["-ec", commands], environment, context.dir);
    }
    // As the guide says, Node.js runs the source unless it has decorators.
    const file = sourceName(page, block).replace(/ts$/, /^\s*@\w/m.test(block.code) ? "js" : "ts");
    // Write it next to the original, where the package name resolves.
    const program = join(context.programs, `${basename(context.dir)}-${file}`);
    writeFileSync(program, local(readFileSync(join(context.programs, file), "utf8")));
    return new Terminal(output, process.execPath, [program], environment, context.dir);
  };
  /** Newest first, since expected output usually belongs to the latest program. */
  const started: Started[] = [];
  const failures: string[] = [];
  try {
    for (const [index, block] of page.blocks.entries()) {
      const where = `${page.path}:${block.line}`;
      if (block.language === "text") {
        const text = local(block.code);
        await waitFor(`the output at ${where} appears`, () => started.some(({ terminal }) => terminal.consume(text)));
      } else {
        const mayKeepRunning = page.blocks[index + 1]?.language === "text" && longRunning.test(block.code);
        const terminal = start(block);
        started.unshift({ where, terminal });
        if (!mayKeepRunning) await waitFor(`${where} exits`, () => !terminal.isRunning, 60_000);
      }
    }
  } catch (error) {
    failures.push((error as Error).message);
  }
  for (const { where, terminal } of started) {
    const wasRunning = terminal.isRunning;
    const failure = await terminal.stop();
    // If a page shows the output of a program that has exited, it must show all of it.
    const hasExtraOutput = terminal.hasConsumed && !wasRunning && terminal.rest.trim() !== "";
    if (failure !== undefined) failures.push(`${where} ${failure}`);
    if (hasExtraOutput || failures.length > 0) failures.push(`${where} also wrote:\n${terminal.rest}`);
  }
  return failures;
}
