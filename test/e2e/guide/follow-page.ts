// Does what a page says, from top to bottom, as a reader with one terminal for each program would.
//
// A program whose output is shown may go on: it runs until the end of the page, beside what comes after it. Any other has to
// end by itself. A `text` block is what is seen next of one of the programs above it.
import { chmodSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, delimiter, join } from "node:path";
import { freePorts } from "../../support/free-ports.ts";
import { quorateProgram } from "../../support/paths.ts";
import { waitFor } from "../../support/wait.ts";
import { type Block, type Page, sourceName } from "./pages.ts";
import { Terminal } from "./terminal.ts";

/** What a page's programs find, and where. */
export interface Place {
  /** The server that listens at `http://127.0.0.1:2379` on the page. */
  readonly endpoint: string;
  /** Where the compiled `ts` blocks are. */
  readonly programs: string;
  /** A folder for this page alone. */
  readonly folder: string;
}

/** Ports that a page gives to services of its own; on this machine they may be taken. */
const pagePorts = /\b8[0-9]{3}\b/g;
/** Installing the package and starting the programs of the page: both are done here in another way. */
const commandsDone = /^(npm .*|npx tsx .*|npx quorate)\n/gm;

/** Commands as a reader has them, for the shell. `etcdctl` is ours too: that it says the same is tested elsewhere. */
function commandsIn(folder: string): string {
  const commands = join(folder, "bin");
  mkdirSync(commands, { recursive: true });
  const quorate = `exec ${JSON.stringify(process.execPath)} ${JSON.stringify(quorateProgram)} "$@"`;
  for (const [name, line] of Object.entries({ quorate, etcdctl: quorate, npx: 'exec "$@"' })) {
    writeFileSync(join(commands, name), `#!/bin/sh\n${line}\n`);
    chmodSync(join(commands, name), 0o755);
  }
  return commands;
}

/** Makes text of a page fit this machine. */
async function localizer({ text }: Page, { endpoint, folder }: Place): Promise<(text: string) => string> {
  const theirs = [...new Set(text.match(pagePorts))];
  const ours = await freePorts(theirs.length);
  const ports = new Map(theirs.map((port, index) => [port, String(ours[index])]));
  return (part) =>
    part
      .replaceAll("http://127.0.0.1:2379", endpoint)
      .replaceAll("/var/lib/", `${folder}/`)
      .replace(pagePorts, (port) => ports.get(port) ?? port);
}

interface Started {
  readonly where: string;
  readonly terminal: Terminal;
}

/** Follows the page. Returns what did not go as the page says; nothing if all did. */
export async function followPage(page: Page, place: Place): Promise<readonly string[]> {
  const local = await localizer(page, place);
  const environment = {
    ...process.env,
    PATH: `${commandsIn(place.folder)}${delimiter}${process.env["PATH"]}`,
    ETCDCTL_ENDPOINTS: place.endpoint,
    // Tests on a page report to its reader, not to the runner of this one.
    NODE_TEST_CONTEXT: undefined,
  };
  const start = (block: Block): Terminal => {
    const output = join(place.folder, `${block.line}.output`);
    if (block.language === "sh") {
      const commands = local(block.code.replace(commandsDone, ""));
      return new Terminal(output, "sh", ["-ec", commands], environment, place.folder);
    }
    const compiled = sourceName(page, block).replace(/ts$/, "js");
    // Beside what was compiled, where the names of the package are known.
    const program = join(place.programs, `${basename(place.folder)}-${compiled}`);
    writeFileSync(program, local(readFileSync(join(place.programs, compiled), "utf8")));
    return new Terminal(output, process.execPath, [program], environment, place.folder);
  };
  /** The newest first: what is seen is mostly theirs. */
  const started: Started[] = [];
  const faults: string[] = [];
  try {
    for (const [index, block] of page.blocks.entries()) {
      const where = `${page.path}:${block.line}`;
      if (block.language === "text") {
        const text = local(block.code);
        await waitFor(`${where} is seen`, () => started.some(({ terminal }) => terminal.shows(text)));
      } else {
        const isShown = page.blocks[index + 1]?.language === "text";
        const terminal = start(block);
        started.unshift({ where, terminal });
        if (!isShown) await waitFor(`${where} ends`, () => !terminal.isRunning);
      }
    }
  } catch (error) {
    faults.push((error as Error).message);
  }
  for (const { where, terminal } of started) {
    const wasRunning = terminal.isRunning;
    const fault = await terminal.stop();
    // Whoever compares would wonder about what the page leaves out.
    const isMore = terminal.isSeen && !wasRunning && terminal.rest.trim() !== "";
    if (fault !== undefined) faults.push(`${where} ${fault}`);
    if (isMore || faults.length > 0) faults.push(`${where} also wrote:\n${terminal.rest}`);
  }
  return faults;
}
