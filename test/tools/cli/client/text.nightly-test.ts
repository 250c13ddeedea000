// Argument parsing and output formatting of client commands.

import assert from "node:assert/strict";
import { once } from "node:events";
import { PassThrough, Readable } from "node:stream";
import { test } from "node:test";
import { goDuration, goJson, goQuote, goSize, hexBytes } from "../../../../lib/text/go-text.ts";
import { fromBytes } from "../../../../lib/text/lossless-utf8.ts";
import { loadCommands } from "../../../../tools/cli/client/command-description.ts";
import { CommandError } from "../../../../tools/cli/client/command-error.ts";
import { commandTable } from "../../../../tools/cli/client/commands-table.ts";
import { FlagValues } from "../../../../tools/cli/client/flag-values.ts";
import { globalFlags, variablesOf } from "../../../../tools/cli/client/global-flags.ts";
import { helpText } from "../../../../tools/cli/client/help.ts";
import { LineReader } from "../../../../tools/cli/client/line-reader.ts";
import {
  flagsOf,
  leadingWords,
  parseCommand,
  parseCommandArguments,
} from "../../../../tools/cli/client/parse-command.ts";
import { promptPassword, readPasswordLine } from "../../../../tools/cli/client/prompt.ts";
import { toBytes } from "../../../../tools/cli/client/raw-text.ts";
import { isOpen, splitWords } from "../../../../tools/cli/client/split-words.ts";
import { parseCompare, parseOperation } from "../../../../tools/cli/client/txn-grammar.ts";
import { variableWarnings } from "../../../../tools/cli/client/variables.ts";
import { completions } from "../../../../tools/cli/commands/completion.ts";
import { flag } from "../../../../tools/cli/flag.ts";
import { createPrinter } from "../../../../tools/cli/printers/printer.ts";
import { variableOf } from "../../../../tools/cli/serve/environment.ts";
import { flagsByName } from "../../../../tools/cli/serve/flags-table.ts";
import { savedForms } from "../../../support/saved-forms.ts";
import { seedFromEnvironment } from "../../../support/seed.ts";
import { runInProcess } from "../run-program.ts";

const commands = await loadCommands(commandTable);
const flags = [...globalFlags, flag.string("rev", ""), flag.boolean("prefix", "")];
const given = (args: readonly string[]) => {
  const { given: values, args: rest, dashAt } = parseCommandArguments(args, flags, []);
  return { values: Object.fromEntries(values), rest, dashAt };
};

test("flags and arguments can be interleaved, and arguments are preserved", () => {
  assert.deepEqual(given(["a", "--rev=-1", "--prefix", "007", "true", '"q"', "--rev", "5"]), {
    values: { rev: ["-1", "5"], prefix: ["true"] },
    rest: ["a", "007", "true", '"q"'],
    dashAt: undefined,
  });
  assert.deepEqual(given(["--prefix=false", "-wjson", "-w=table", "-w", "simple", "-"]), {
    values: { prefix: ["false"], "write-out": ["json", "table", "simple"] },
    rest: ["-"],
    dashAt: undefined,
  });
  assert.deepEqual(given(["k", "--", "-v", "--", "x"]), { values: {}, rest: ["k", "-v", "--", "x"], dashAt: 1 });
  assert.deepEqual(given(["--rev", "--prefix"]), { values: { rev: ["--prefix"] }, rest: [], dashAt: undefined });
  assert.deepEqual(given(["--user=a=b", "--password="]), {
    values: { user: ["a=b"], password: [""] },
    rest: [],
    dashAt: undefined,
  });
  for (const bad of [["--nope"], ["-x"], ["-5"], ["--rev"], ["-w"], ["--=x"]]) {
    assert.throws(() => given(bad), CommandError, bad.join(" "));
  }
});

test("commands can be abbreviated to a unique prefix", async () => {
  const name = async (...args: string[]) => {
    const parsed = await parseCommand(args, commandTable);
    return parsed.kind === "command"
      ? `${parsed.command.name}: ${parsed.args.join("|")}`
      : `help ${parsed.words.join(" ")}`;
  };
  assert.equal(await name("get", "a", "b"), "get: a|b");
  assert.equal(await name("pu", "a", "1"), "put: a|1");
  assert.equal(await name("--endpoints", "x", "lea", "time", "1f", "--keys"), "lease timetolive: 1f");
  assert.equal(await name("-w", "json", "member", "list"), "member list: ");
  assert.equal(await name("member", "--hex", "list"), "member list: ");
  assert.equal(await name("lease"), "help lease");
  assert.equal(await name("get", "--help"), "help get");
  assert.equal(await name("help", "lease", "grant"), "help lease grant");
  assert.equal(await name("put", "help", "-h=false"), "put: help");
  for (const bad of [["e"], ["nope"], ["lease", "nope"], ["member", "add", "--nope"]]) {
    await assert.rejects(parseCommand(bad, commandTable), CommandError, bad.join(" "));
  }
});

test("a client command is recognized only if the preceding flags are client flags", () => {
  assert.equal(leadingWords(["get", "a"])[0], "get");
  assert.equal(leadingWords(["--endpoints=x", "get"])[0], "get");
  assert.equal(leadingWords(["--endpoints", "x", "-w", "json", "--hex", "get"])[0], "get");
  assert.deepEqual(leadingWords(["--name", "a"]), []);
  assert.deepEqual(leadingWords(["--data-dir=get"]), []);
  assert.deepEqual(leadingWords(["--help"]), []);
});

test("flags come from the command line, then QUORATECTL_, then ETCDCTL_ variables", () => {
  const names = globalFlags.map(({ name }) => name);
  const values = (typed: Record<string, string[]>, environment: Record<string, string>) =>
    new FlagValues(globalFlags, new Map(Object.entries(typed)), environment, names);
  const both = { QUORATECTL_USER: "q", ETCDCTL_USER: "e", ETCDCTL_ENDPOINTS: "a,b", QUORATECTL_HEX: "" };
  assert.equal(values({ user: ["f"] }, both).string("user"), "f");
  assert.equal(values({}, both).string("user"), "q");
  assert.deepEqual(values({}, both).list("endpoints"), ["a", "b"]);
  assert.deepEqual(values({ endpoints: ["c,d", "e"] }, both).list("endpoints"), ["c", "d", "e"]);
  assert.deepEqual(values({}, {}).list("endpoints"), ["127.0.0.1:2379"]);
  assert.equal(values({}, both).boolean("hex"), false);
  assert.equal(values({}, {}).durationMs("command-timeout"), 5000);
  assert.deepEqual(variablesOf("dial-timeout"), ["QUORATECTL_DIAL_TIMEOUT", "ETCDCTL_DIAL_TIMEOUT"]);
  const complaint = 'invalid argument "x" for "--dial-timeout" flag: time: invalid duration "x"';
  assert.throws(() => values({ "dial-timeout": ["x"] }, {}), { message: complaint });
  assert.throws(() => values({}, { ETCDCTL_HEX: "maybe" }), CommandError);
});

test("invalid UTF-8 round-trips through strings", () => {
  const seed = seedFromEnvironment(7);
  let state = seed;
  const next = (below: number): number => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return Math.floor((state / 2 ** 32) * below);
  };
  for (let round = 0; round < 2000; round++) {
    const bytes = Buffer.from(Array.from({ length: next(12) }, () => (next(2) === 0 ? next(128) : next(256))));
    assert.deepEqual(toBytes(fromBytes(bytes)), bytes, `seed ${seed}, round ${round}: ${bytes.toString("hex")}`);
  }
  for (const whole of ["", "a", "ä€😀", "\u0000\ufffd", "😀\udc80"]) {
    assert.equal(fromBytes(toBytes(whole)), whole);
  }
  assert.deepEqual(toBytes("k\udcff"), Buffer.from([0x6b, 0xff]));
});

test("strings and numbers are formatted as in Go", () => {
  const quoted: [string | Uint8Array, string][] = [
    ["", '""'],
    ['a "b" \\', '"a \\"b\\" \\\\"'],
    ["\x00\x07\b\t\n\v\f\r\x1b\x7f", '"\\x00\\a\\b\\t\\n\\v\\f\\r\\x1b\\x7f"'],
    ["ä€😀", '"ä€😀"'],
    ["\u00a0\u0085\u200b\ufeff", '"\\u00a0\\u0085\\u200b\\ufeff"'],
    ["\u{e0001}\u{10ffff}", '"\\U000e0001\\U0010ffff"'],
    [Buffer.from([0x61, 0xff, 0xc3, 0x28, 0xe2, 0x82]), '"a\\xff\\xc3(\\xe2\\x82"'],
    [Buffer.from([0xed, 0xa0, 0x80, 0xc0, 0x80]), '"\\xed\\xa0\\x80\\xc0\\x80"'],
  ];
  for (const [content, expected] of quoted) assert.equal(goQuote(content), expected);
  assert.equal(hexBytes(Buffer.from("a\n")), "\\x61\\x0a");
  assert.equal(
    goJson({ a: "<&>\u2028\n", b: 2n ** 63n, c: Buffer.from([255]), d: undefined, e: [1, null, true] }),
    '{"a":"\\u003c\\u0026\\u003e\\u2028\\n","b":9223372036854775808,"c":"/w==","e":[1,null,true]}',
  );
  const sizes: [number, string][] = [
    [0, "0 B"],
    [9, "9 B"],
    [10, "10 B"],
    [999, "999 B"],
    [1000, "1.0 kB"],
    [9949, "9.9 kB"],
    [24576, "25 kB"],
    [2 ** 31, "2.1 GB"],
  ];
  for (const [bytes, expected] of sizes) assert.equal(goSize(bytes), expected);
  assert.deepEqual([20_480, 21_500].map(goSize), ["20 kB", "22 kB"], "ties round to even");
  const durations: [number, string][] = [
    [0, "0s"],
    [999, "999ns"],
    [902_586, "902.586µs"],
    [2_000_000, "2ms"],
    [5_000_649_401, "5.000649401s"],
    [60e9, "1m0s"],
    [3_661_500_000_000, "1h1m1.5s"],
  ];
  for (const [ns, expected] of durations) assert.equal(goDuration(ns), expected);
});

test("lines are split on whitespace, with escapes in double quotes only", () => {
  assert.deepEqual(splitWords('put  "a b" \'c "d\' e'), ["put", "a b", 'c "d', "e"]);
  assert.deepEqual(splitWords('put k "\\x41\\n\\"\\\\\\u00e4\\U0001f600\\101"'), ["put", "k", 'A\n"\\ä😀A']);
  assert.deepEqual(toBytes(splitWords('"\\xff"')[0]!), Buffer.from([0xff]));
  assert.deepEqual(splitWords(""), []);
  assert.deepEqual(splitWords('""'), [""]);
  assert.deepEqual(
    ['put a "b', 'put a "b"', "put 'a\"'", 'put a "b\\"', 'put a 5"'].map((line) => isOpen(line, false)),
    [true, false, false, true, false],
  );
  assert.equal(isOpen('value("a ") = "b "', true), false);
  for (const word of ['{"port":80}', "it's", 'a="b"', "a\u00a0b"])
    assert.deepEqual(splitWords(`put ${word}`), ["put", word]);
  for (const bad of ['"a', "'a", '"\\q"', '"\\xzz"', '"\\ud800"'])
    assert.throws(() => splitWords(bad), CommandError, bad);
});

test("txn comparisons are parsed", () => {
  const brief = (line: string) => {
    const { target, result, key, targetUnion } = parseCompare(line);
    return [Buffer.from(key).toString(), target, result, targetUnion?.$case, targetUnion?.value];
  };
  assert.deepEqual(brief('mod("k") > "0"'), ["k", 2, 1, "modRevision", 0n]);
  assert.deepEqual(brief('c("k") = "-1"'), ["k", 1, 0, "createRevision", -1n]);
  assert.deepEqual(brief('ver("k")!="7"'), ["k", 0, 3, "version", 7n]);
  assert.deepEqual(brief('lease("k") < "1f"'), ["k", 4, 2, "lease", 31n]);
  assert.deepEqual(brief(' value ( "a\\"b" ) = "x y" '), ['a"b', 3, 0, "value", Buffer.from("x y")]);
  const bad = [
    "",
    "foo",
    'mod("k")',
    'mod(k) > "0"',
    'mod("k") == "1"',
    'mod("k") > 0',
    'mod("k") > "x"',
    'nope("k") = "1"',
  ];
  for (const line of [...bad, 'mod("k") = "1" x', 'mod("k") = "9223372036854775808"']) {
    assert.throws(() => parseCompare(line), CommandError, line);
  }
});

test("txn requests are parsed as commands", async () => {
  const put = await parseOperation('put "a b" c --prev-kv --lease=1f');
  assert(put.request?.$case === "requestPut");
  assert.deepEqual([Buffer.from(put.request.value.key).toString(), put.request.value.lease], ["a b", 31n]);
  const get = await parseOperation("get a --prefix --limit=3");
  assert(get.request?.$case === "requestRange");
  assert.deepEqual([Buffer.from(get.request.value.rangeEnd).toString(), get.request.value.limit], ["b", 3n]);
  const del = await parseOperation("del a z");
  assert(del.request?.$case === "requestDeleteRange");
  for (const bad of ["", "put a", "get", "del", "watch a", "get a --nope", "put a b c", "put --lease=x a b"]) {
    await assert.rejects(parseOperation(bad), CommandError, bad);
  }
});

test("lines are reassembled from chunks, and an unterminated line is dropped", async () => {
  const lines = new LineReader(
    Readable.from([Buffer.from("a\nb"), Buffer.from([0xc3]), Buffer.from([0xa4, 0x0a, 0x0d, 0x0a]), "c\r\nd"]),
  );
  assert.deepEqual(
    [await lines.next(), await lines.next(), await lines.next(), await lines.next()],
    ["a", "bä", "", "c"],
  );
  assert.equal(await lines.next(), undefined);
  assert.equal(await lines.next(), undefined);
  assert.equal(await lines.nextOrRest(), "d");
});

test("a password on stdin is its text, or is refused", async () => {
  const read = (bytes: Uint8Array) => readPasswordLine(Readable.from([bytes]));
  for (const [form, bytes] of savedForms("pä ss \n")) {
    if (form.startsWith("UTF-16")) await assert.rejects(read(bytes), /stdin: it is UTF-16/);
    else assert.equal(await read(bytes), "pä ss ", form);
  }
  for (const bytes of [Buffer.from("pä", "latin1"), Buffer.from("pass", "utf16le")])
    await assert.rejects(read(bytes), /not UTF-8/);
});

test("every command has help that lists its flags, and has completions", async () => {
  for (const { name, usage = "", flags: own = [] } of commands) {
    const help = await helpText(name.split(" "));
    assert(help.includes(`quorate ${name}`) && help.includes(usage), name);
    // Hidden flags are the server's, which have their own help.
    for (const { name: flag, isHidden } of own) {
      assert(isHidden ? flagsByName.has(flag) : help.includes(`--${flag}`), `${name} ${flag}`);
    }
    const words = name.split(" ");
    assert(
      (await completions([...words.slice(0, -1), words.at(-1)!.slice(0, 2)], commandTable)).includes(words.at(-1)!),
      name,
    );
  }
  assert.deepEqual(await completions(["lease", ""], commandTable), [
    "grant",
    "keep-alive",
    "list",
    "revoke",
    "timetolive",
  ]);
  assert.deepEqual(await completions(["get", "--sort"], commandTable), ["--sort-by"]);
  assert.deepEqual(await completions(["get", "k"], commandTable), []);
});

test("no command has subcommands, which its arguments could hide", () => {
  for (const { name } of commands) assert(!commands.some((other) => other.name.startsWith(`${name} `)), name);
});

test("each command of a group has its own flags, and the help names it", async () => {
  assert.deepEqual(await completions(["registry", "serve", "--xds"], commandTable), ["--xds-addr"]);
  assert.deepEqual(await completions(["registry", "xds-bootstrap", "--fo"], commandTable), ["--for"]);
  assert.match(await helpText(["all"]), /registry \.\.\. +serve, xds-bootstrap/);
});

test("each --registry-NAME and --console-NAME flag of a member is the flag --NAME of the command", () => {
  for (const [prefix, name] of [
    ["registry-", "registry serve"],
    ["console-", "console"],
  ] as const) {
    const own = flagsOf(commands.find((command) => command.name === name)!).map((flag) => prefix + flag.name);
    const unmatched = [...flagsByName.keys()].filter((flag) => flag.startsWith(prefix) && !own.includes(flag));
    assert.deepEqual(unmatched, []);
  }
});

test("the overview names every command on one screen, and starts with the jobs of an application team", async () => {
  const help = await helpText([]);
  for (const word of ["serve", ...commandTable.keys()]) assert.match(help, new RegExp(`[ ,] ?${word}\\b`));
  assert(help.split("\n").length <= 25, help);
  assert.match(help, /^.*\n\n {2}service .*\n {2}config .*\n {2}job .*\n {2}queue /);
});

test("help all describes every command on two screens", async () => {
  const help = await helpText(["all"]);
  for (const word of ["serve", ...commandTable.keys()]) assert(help.includes(`\n  ${word} `), word);
  assert(help.split("\n").length <= 80, help);
});

test("the help states which commands are experimental", async () => {
  for (const name of ["top", "explain queue", "quota export"]) {
    assert.match(await helpText(name.split(" ")), /\(experimental\)\..*may change in a minor release/s, name);
  }
  assert.match(await helpText(["quota"]), /as JSON \(experimental\)/);
  for (const name of ["service", "config", "topic", "job", "queue"])
    assert.doesNotMatch(await helpText([name]), /experimental/, name);
});

test("a command warns about a client variable that is unknown or has a member's prefix", async () => {
  const env = { QUORATECTL_NAMSPACE: "a/", QUORATE_USER: "root", QUORATE_DATA_DIR: "d", QUORATECTL_HEX: "true" };
  const { stderr } = await runInProcess(["get"], { env });
  assert.deepEqual(
    stderr.split("\n").filter((line) => line.includes("QUORATE")),
    [
      "unrecognized environment variable QUORATECTL_NAMSPACE; did you mean QUORATECTL_NAMESPACE?",
      "ignoring QUORATE_USER: only a member reads QUORATE_ variables; set QUORATECTL_USER",
    ],
  );
  const ofMember = [...flagsByName.keys()].map((name) => [variableOf("QUORATE_", name), "1"]);
  assert.deepEqual(variableWarnings(Object.fromEntries(ofMember)), []);
});

test("a command warns if it does not use the service prefix in a member's variable", async () => {
  const stderrOf = async (env: { readonly [name: string]: string }) => (await runInProcess(["get"], { env })).stderr;
  const env = { QUORATE_SERVICE_PREFIX: "none" };
  assert.match(await stderrOf(env), /ignoring QUORATE_SERVICE_PREFIX=none: .* uses services\/; set QUORATECTL_/);
  assert.doesNotMatch(await stderrOf({ ...env, QUORATECTL_SERVICE_PREFIX: "none" }), /ignoring/);
  assert.doesNotMatch(await stderrOf({ QUORATE_SERVICE_PREFIX: "services/" }), /ignoring/);
  assert.match(await stderrOf({ QUORATE_CONFIG_KEYS: "key" }), /did you mean QUORATECTL_ENCRYPTION_KEYS/);
});

test("a mistyped flag is rejected with a suggestion", async () => {
  await assert.rejects(parseCommand(["get", "--prefx"], commandTable), /unknown flag: --prefx\n.*\t--prefix\n/s);
});

test("a value that is taken for a flag is not shown, and the error has the remedy", async () => {
  const isSafe = ({ message }: Error): boolean => message.includes("put -- before") && !message.includes("hunter2");
  for (const value of ["-----BEGIN PRIVATE KEY-----\nhunter2=\n", "-z hunter2"]) {
    await assert.rejects(parseCommand(["put", "key", value], commandTable), isSafe);
    await assert.rejects(parseOperation(`put key ${JSON.stringify(value)}`), isSafe);
    await parseOperation(`put -- key ${JSON.stringify(value)}`);
  }
});

test("the password prompt supports Ctrl-U and echoes nothing", async () => {
  const input = Object.assign(new PassThrough(), { isTTY: true });
  const [output, errors] = [new PassThrough(), new PassThrough()];
  let shown = "";
  errors.on("data", (chunk) => (shown += chunk));
  const password = promptPassword("Password:", { input, output, errors, environment: {} });
  while (!shown.includes("Password:")) await once(errors, "data");
  input.write("wrong\u0015secret\r");
  assert.equal(await password, "secret");
  assert.doesNotMatch(shown, /wrong|secret/);
  assert.equal(output.read(), null);
  assert(errors.writable, "stderr stays open");
});

test("table columns are sized by display width", async () => {
  const services = [
    { name: "订单服务", instances: 1, unhealthy: 0, drained: 0, isCheckerMissing: false, revision: 2n },
  ];
  const table = String((await createPrinter("table", false)).print({ kind: "service-list", services }));
  assert.match(table, /^┌─{10}┬.*\n│ 订单服务 │/s);
});
