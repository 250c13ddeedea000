// Other clients write names, zones, reasons and values, and none of them may act on the terminal of the operator who reads them.
import assert from "node:assert/strict";
import { Readable, Writable } from "node:stream";
import { test } from "node:test";
import { createSystemLogger } from "../../../../lib/log/system-logger.ts";
import { Election, Mutex, Queue, Registry } from "../../../../recipes/everything.ts";
import { connect } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { runClient } from "../../../../tools/cli/client/run.ts";
import { longTimeouts, runInProcess } from "../run-program.ts";

/** Sets the title, clears the screen in both encodings, overwrites the line, and reverses what follows. */
const escapes = "mark\x1b]0;title\x07\x1b[2J\x9b2J\r\b\x7f\u202e";
const acting = /[^\P{Cc}\n\t]|\u202e/u;

async function outputOf(args: readonly string[], isTTY: boolean): Promise<string> {
  const chunks: Buffer[] = [];
  const write = (chunk: Buffer, _: unknown, done: () => void): void => {
    chunks.push(chunk);
    done();
  };
  const [output, errors] = [Object.assign(new Writable({ write }), { isTTY }), new Writable({ write })];
  await runClient(args, { input: Readable.from([]), output, errors, environment: { ...longTimeouts, NO_COLOR: "1" } });
  return Buffer.concat(chunks).toString();
}

test("commands escape what other clients wrote", async (t) => {
  await using server = await startTestServer();
  await using client = await connect(server.clientOptions);
  const endpoints = `--endpoints=${server.endpoint}`;
  const { id } = await client.lease.grant({ ttl: "1h" });
  await client.kv.put(`keys/${escapes}/a`, escapes, { leaseId: id });
  const zone = `${escapes}\nforged`;
  await new Registry(client).register({ service: "web", address: "a:1", zone, metadata: { [escapes]: escapes } });
  await new Mutex(client, `locks/${escapes}`).acquire();
  await new Election(client, "leader").campaign(escapes);
  await new Queue(client, escapes).add(escapes);
  for (const args of [
    ["user", "add", escapes, "--no-password"],
    ["role", "add", escapes],
    ["user", "grant-role", escapes, escapes],
    ["role", "grant-permission", escapes, "read", escapes],
  ])
    await runInProcess([endpoints, ...args]);

  const tables = [
    ["service", "show", "web"],
    ["history", "--prefix", "keys/"],
    ["top", "keys/"],
    ["undo", "--prefix", "keys/", "--to=1", "--dry-run"],
    ["explain", "lock", `locks/${escapes}`],
    ["explain", "election", "leader"],
    ["explain", "queue", escapes],
    ["explain", "lease", id.toString(16)],
    ["user", "list"],
    ["user", "get", escapes],
    ["role", "list"],
    ["service", "show", escapes],
    [escapes],
  ];
  // A pipe gets their keys and values unchanged.
  const data = [
    ["get", "--prefix", "keys/"],
    ["lease", "timetolive", id.toString(16), "--keys"],
    ["role", "get", escapes],
    ["user", "get", escapes, "--detail"],
  ];
  for (const args of [...tables, ...data]) {
    await t.test(JSON.stringify(args.slice(0, 2)).replace(/mark.*"/su, 'NAME"'), async () => {
      assert.match(await outputOf([endpoints, ...args], true), /mark/);
      for (const format of [[], ["-w", "simple"], ["-w", "table"], ["-w", "json"], ["-w", "fields"]]) {
        const isPiped = tables.includes(args) && ["simple", "table"].includes(format[1] ?? "");
        for (const isTTY of isPiped ? [true, false] : [true]) {
          const text = await outputOf([endpoints, ...format, ...args], isTTY);
          assert.doesNotMatch(text, acting, `${format} ${isTTY}: ${JSON.stringify(text)}`);
          assert.doesNotMatch(text, /^forged/m);
        }
      }
    });
  }

  assert.equal(await outputOf([endpoints, "get", "--prefix", "keys/", "--print-value-only"], false), `${escapes}\n`);
  const shown = await outputOf([endpoints, "service", "show", "web", "-w", "json"], true);
  assert(JSON.stringify(JSON.parse(shown)).includes(JSON.stringify(zone)), "JSON on a terminal has the same value");
});

test("a log entry is one line without control characters, in every format", () => {
  const text = `${escapes}\nforged`;
  for (const format of ["json", "console", "friendly"] as const) {
    const lines: string[] = [];
    const logger = createSystemLogger({ level: "info", format, write: (line) => lines.push(line) }, "quorate");
    logger.log("warn", text, { user: text, error: new Error(text), nested: { [text]: [text] } });
    const [line = ""] = lines;
    assert.doesNotMatch(line, acting, format);
    assert.equal(line.indexOf("\n"), line.length - 1, format);
    if (format === "json") assert.equal(JSON.parse(line).user, text);
  }
});
