// The signals of log rotation stop no server, but the closing of its terminal does.
import assert from "node:assert/strict";
import { existsSync, readFileSync, renameSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { shellQuote } from "../../../../lib/text/shell-quote.ts";
import { freePorts } from "../../../support/free-ports.ts";
import { freeUrls, memberFlags } from "../../../support/members.ts";
import { quorateProgram } from "../../../support/paths.ts";
import { isAlive, launch, launchNode } from "../../../support/process.ts";
import { requires } from "../../../support/requirements.ts";
import { quorateTarget, readyText } from "../../../support/server-under-test.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { waitFor } from "../../../support/wait.ts";
import { cleanEnvironment, runInProcess } from "../run-program.ts";

const env = cleanEnvironment();
const textOf = (path: string): string => (existsSync(path) ? readFileSync(path, "utf8") : "");

test("a member and its sidecars survive SIGHUP and SIGUSR1, and the member reopens its logs", async (t) => {
  const [dir, urls, ports] = [tempDir(t), await freeUrls(), await freePorts(2)];
  const [log, audit] = [join(dir, "member.log"), join(dir, "audit.log")];
  const flags = [
    ...memberFlags({ ...urls, dataDir: join(dir, "data") }),
    ...[`--log-outputs=${log}`, `--audit-log=${audit}`, "--console"],
    ...[`--console-addr=127.0.0.1:${ports[0]}`, `--registry-http-addr=127.0.0.1:${ports[1]}`],
  ];
  // The signals go to the whole process group.
  await using member = launchNode([quorateProgram, ...flags], { env, detached: true });
  await member.waitForOutput(() => member.output.match(/ listening on /g)?.length === 2);
  for (const signal of ["SIGHUP", "SIGUSR1"] as const) {
    for (const path of [log, audit]) renameSync(path, `${path}.1`);
    member.signal(signal);
    await member.waitForOutput(() => member.output.split(`received ${signal}`).length === 3);
    await waitFor("the member writes a new log", () => textOf(log).includes(`received ${signal}`));
    assert.equal((await runInProcess(["role", "add", signal, `--endpoints=${urls.clientUrl}`])).status, 0);
    await waitFor("the member writes a new audit log", () => textOf(audit).includes(signal));
  }
  member.signal("SIGUSR2");
  await member.waitForOutput(() => member.output.split("log level changed").length === 3);
  assert.doesNotMatch(member.output, /Debugger/);
});

test("the proxies and a mirror survive SIGHUP", async () => {
  await using server = await quorateTarget().start();
  const [gateway, proxy] = await freePorts(2);
  const endpoints = `--endpoints=${server.endpoint}`;
  const isMirrored = async () => (await runInProcess(["get", "to/a", endpoints])).stdout.length > 0;
  await runInProcess(["put", "from/a", "1", endpoints]);
  const responds = (port: number | undefined) => async () =>
    (await runInProcess(["get", "a", `--endpoints=127.0.0.1:${port}`])).status === 0;
  for (const [args, isReady] of [
    [["gateway", "start", `--listen-addr=127.0.0.1:${gateway}`], responds(gateway)],
    [["grpc-proxy", "start", `--listen-addr=127.0.0.1:${proxy}`], responds(proxy)],
    [["make-mirror", "--prefix=from/", "--dest-prefix=to/", server.endpoint], isMirrored],
  ] as const) {
    await using child = launchNode([quorateProgram, ...args, endpoints], { env });
    await waitFor(`${args[0]} is ready`, isReady, 60_000, 100);
    child.signal("SIGHUP");
    await child.waitForOutput("received SIGHUP");
    assert(await isReady());
  }
});

test("a member on a terminal survives SIGHUP, and stops gracefully when it closes", requires("script"), async (t) => {
  const [dir, urls] = [tempDir(t), await freeUrls()];
  const log = join(dir, "member.log");
  const flags = [...memberFlags({ ...urls, dataDir: join(dir, "data") }), `--log-outputs=${log},stderr`];
  const command = `exec ${[process.execPath, quorateProgram, ...flags].map(shellQuote).join(" ")}`;
  await using terminal = launch("script", ["-qc", command, "/dev/null"], { env, stdin: "pipe" });
  await terminal.waitForOutput(readyText);
  const pid = Number(/"pid":(\d+)/.exec(textOf(log))![1]);
  t.after(() => void (isAlive(pid) && process.kill(pid, "SIGKILL")));
  process.kill(pid, "SIGHUP");
  await terminal.waitForOutput("received SIGHUP");
  assert.equal((await runInProcess(["put", "a", "1", `--endpoints=${urls.clientUrl}`])).status, 0);
  await terminal.kill();
  await waitFor("the member has stopped", () => textOf(log).includes('"msg":"stopped"'));
});
