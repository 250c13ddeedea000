// A repeated flag is used or refused, in every command. A flag that etcd's programs have keeps their rule.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import type { Command } from "../../../../tools/cli/client/command.ts";
import { loadCommands } from "../../../../tools/cli/client/command-description.ts";
import { commandTable } from "../../../../tools/cli/client/commands-table.ts";
import { FlagValues } from "../../../../tools/cli/client/flag-values.ts";
import { flagsOf, parseCommand, UsageError } from "../../../../tools/cli/client/parse-command.ts";
import type { Flag } from "../../../../tools/cli/flag.ts";
import { flagsByName } from "../../../../tools/cli/serve/flags-table.ts";
import { parseFlags } from "../../../../tools/cli/serve/parse-flags.ts";
import { programPath, requires } from "../../../support/requirements.ts";
import { runInProcess } from "../run-program.ts";
import { etcdFlags, etcdIgnored } from "../serve/etcd-flags.ts";

type Outcome = "both" | "last" | "refused";

const commands = await loadCommands(commandTable);
const isAmountOrSwitch = ({ type }: Flag): boolean => ["boolean", "duration", "size"].includes(type);
const isList = ({ type }: Flag): boolean => type === "list" || type === "urls";

function valuesOf({ type }: Flag): readonly string[] {
  if (type === "boolean") return ["true", "false"];
  return type === "duration" ? ["1s", "2s"] : ["1", "2"];
}

function classify(flag: Flag, used: readonly string[]): Outcome {
  const [first, last] = valuesOf(flag);
  assert([last, `${first},${last}`].includes(used.join()), `--${flag.name} has the value ${used}`);
  return used.join() === last ? "last" : "both";
}

const twice = (flag: Flag, values = valuesOf(flag)): string[] => values.map((value) => `--${flag.name}=${value}`);

async function outcomeOf(command: Command, flag: Flag): Promise<Outcome> {
  try {
    const parsed = await parseCommand([...command.name.split(" "), ...twice(flag)], commandTable);
    assert(parsed.kind === "command");
    // A command may read any flag as a string.
    return classify(flag, [new FlagValues(flagsOf(command), parsed.given, {}, []).string(flag.name)]);
  } catch (error) {
    if (!(error instanceof UsageError)) throw error;
    assert.match(error.message, new RegExp(`--${flag.name} `));
    return "refused";
  }
}

function memberOutcomeOf(flag: Flag, args = twice(flag)): Outcome {
  const { settings, problems } = parseFlags(args);
  return problems.length > 0 ? "refused" : classify(flag, [settings.at(-1)!.text]);
}

/** Returns the flags in a help text of etcd's programs, with whether each collects its values. */
function readHelp(program: "etcd" | "etcdctl" | "etcdutl", words: readonly string[]): [string, boolean][] {
  const { stdout, stderr } = spawnSync(programPath(program), words, { encoding: "utf8" });
  const flags = `${stdout}${stderr}`.matchAll(/^ +(?:-\w, )?--([\w-]+)(?: (\w+))?/gm);
  return [...flags].map(([, name, type]) => [name!, type === "strings"]);
}

const etcdctlWords =
  /^(get|put|del|txn|watch|lease|lock|elect|member|snapshot|compaction|defrag|make-mirror|endpoint|check|user|role)\b/;

function etcdFlagsOf({ name, flags = [] }: Command): [string, boolean][] {
  const words = [...name.split(" "), "--help"];
  if (/^(gateway|grpc-proxy) /.test(name)) return readHelp("etcd", words);
  if (/^(snapshot restore|hashkv)$/.test(name)) return readHelp("etcdutl", words);
  return flags.length > 0 && etcdctlWords.test(name) ? readHelp("etcdctl", words) : [];
}

test(
  "no command drops the value of a repeated flag, unless etcd's does",
  requires("etcd", "etcdctl", "etcdutl"),
  async (t) => {
    const globals = readHelp("etcdctl", ["options"]).concat(readHelp("etcdctl", ["--help"]));
    const problems: string[] = [];
    let count = 0;
    for (const command of commands) {
      const theirs = new Map([...(command.isStandalone ? [] : globals), ...etcdFlagsOf(command)]);
      // `install` hands the server's flags to the member's parser.
      for (const flag of flagsOf(command).filter(({ name, isHidden }) => name !== "help" && !isHidden)) {
        const collects = flag.name === "write-out" ? false : theirs.get(flag.name);
        const own: Outcome = isList(flag) ? "both" : isAmountOrSwitch(flag) ? "last" : "refused";
        const expected = collects === undefined ? own : collects ? "both" : "last";
        const outcome = await outcomeOf(command, flag);
        if (outcome !== expected) problems.push(`${command.name} --${flag.name}: ${outcome}, expected ${expected}`);
        count++;
      }
    }
    t.diagnostic(`${count} flags`);
    assert.equal(problems.length, 0, problems.join("\n"));
  },
);

test("a member drops no value of a repeated flag, unless etcd does", () => {
  const problems: string[] = [];
  const lists = ["registry-server-urls", "registry-check-allow", "registry-consul-kv-prefix"];
  for (const flag of flagsByName.values()) {
    const own = isList(flag) || lists.includes(flag.name) ? "both" : flag.type === "string" ? "refused" : "last";
    // etcd replaces every list but this one.
    const theirs = flag.name === "feature-gates" ? "both" : "last";
    const expected = [...etcdFlags, ...etcdIgnored].includes(flag.name) ? theirs : own;
    const outcome = memberOutcomeOf(flag);
    if (outcome !== expected) problems.push(`--${flag.name}: ${outcome}, expected ${expected}`);
  }
  assert.equal(problems.length, 0, problems.join("\n"));
});

test("install judges a repeated flag as the member does", async () => {
  const { status, stderr } = await runInProcess([
    "install",
    "serve",
    "--token-file=/a",
    "--token-file=/b",
    "--dry-run",
  ]);
  assert.match(stderr, /--token-file\n +found: +different values/);
  assert.equal(status, 128);
});

test("a flag may be repeated with the same value, and an empty namespace or context removes an earlier one", async () => {
  for (const [args, name, expected] of [
    [["--namespace=a/", "--namespace=a/"], "namespace", "a/"],
    [["--namespace=a/", "--namespace="], "namespace", ""],
    [["--context=a", "--context="], "context", ""],
  ] as const) {
    const parsed = await parseCommand(["get", "k", ...args], commandTable);
    assert(parsed.kind === "command");
    assert.equal(parsed.given.get(name)!.at(-1), expected);
  }
  assert.deepEqual(parseFlags(["--pki-dir=a", "--pki-dir=a"]).problems, []);
});

test("a refusal covers the short form, and does not show the values", async () => {
  const { status, stderr } = await runInProcess(["cert", "issue", "a", "-o", "secret1", "--output=secret2"]);
  assert.match(stderr, /--output takes one value/);
  assert.doesNotMatch(stderr, /secret/);
  assert.equal(status, 1);
});
