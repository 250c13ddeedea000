// Every open of an LMDB environment is logged first, and a failed one ends the process. The failure is injected above the
// library's native code, whose open succeeds.
import assert from "node:assert/strict";
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { type MemberSpec, memberFlags, planMembers } from "../../support/members.ts";
import { quorateProgram } from "../../support/paths.ts";
import { launchNode, type TestProcess } from "../../support/process.ts";
import { createMember, readyText } from "../../support/server-under-test.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { cleanEnvironment, runQuorate } from "../../tools/cli/run-program.ts";
import { AcknowledgedWrites, shortWalRetention } from "./fs-faults/writes.ts";

const codes = { io: 5, corrupt: -30793 } as const;

/** Prints `native open PATH` on every thread, and fails the opens whose `THREAD PATH` matches FAIL_OPEN. */
const preload = `
  const { writeSync } = require("node:fs");
  const { isMainThread } = require("node:worker_threads");
  const { dlopen } = process;
  process.dlopen = (module, ...args) => {
    dlopen(module, ...args);
    const { Env } = module.exports;
    if (Env === undefined) return;
    module.exports.Env = function () {
      const env = new Env();
      return Object.defineProperty(env, "open", {
        value(options, ...rest) {
          const fails = new RegExp(process.env.FAIL_OPEN).test((isMainThread ? "main " : "worker ") + options.path);
          writeSync(2, "native open " + options.path + (fails ? " fails" : "") + "\\n");
          const result = Env.prototype.open.call(env, options, ...rest);
          if (!fails) return result;
          env.close();
          throw Object.assign(new Error("injected"), { code: Number(process.env.FAIL_CODE) });
        },
      });
    };
    module.exports.Env.prototype = Env.prototype;
  };`;

function failing(t: TestContext, pattern: string, code: keyof typeof codes = "io") {
  const path = join(tempDir(t), "preload.cjs");
  writeFileSync(path, preload);
  return { NODE_OPTIONS: `--require ${JSON.stringify(path)}`, FAIL_OPEN: pattern, FAIL_CODE: String(codes[code]) };
}

function launchMember(t: TestContext, spec: MemberSpec, env: object): TestProcess {
  const member = launchNode([quorateProgram, ...memberFlags(spec)], { env: { ...cleanEnvironment(), ...env } });
  t.after(() => member.kill());
  return member;
}

function assertOpensAreLogged(stderr: string): void {
  const announced: string[] = [];
  assert.match(stderr, /native open/);
  for (const [, logged, opened] of stderr.matchAll(/opening the LMDB environment in ([^\s"]+)|native open (\S+)/g)) {
    if (logged !== undefined) announced.push(logged);
    else assert(announced.includes(opened!), `${opened} was opened without a log line:\n${stderr}`);
    if (opened !== undefined) announced.splice(announced.indexOf(opened), 1);
  }
}

/** Makes the member open what it has not opened at startup, until it exits. */
async function assertExits(member: TestProcess, { clientUrl }: MemberSpec): Promise<void> {
  const hasExited = (): boolean => member.child.exitCode !== null || member.child.signalCode !== null;
  const defragment = () => fetch(`${clientUrl}/v3/maintenance/defragment`, { method: "POST", body: "{}" });
  const hasFailed = async (): Promise<boolean> => {
    if (member.output.includes(readyText)) await defragment().catch(() => undefined);
    return / fails$/m.test(member.stderr);
  };
  await waitFor("an open fails", hasFailed, 60_000, 100);
  await waitFor("the member exits", hasExited, 20_000);
  await member.closed;
  assert.notEqual(member.child.exitCode, 0);
  assertOpensAreLogged(member.stderr);
  const [, after = ""] = member.stderr.split(/ fails$/m);
  assert.doesNotMatch(after, /native open|opening the LMDB/);
  assert.match(after, /"fatal".*injected/);
}

for (const [name, pattern] of [
  ["a new directory lock", "main .*holder-half$"],
  ["the directory lock", "main .*holder$"],
  ["the store", "main .*gen-1$"],
  ["the store on a worker", "worker .*gen-1$"],
  ["the copy of a defragmentation", "worker .*gen-2.tmp$"],
  ["the defragmented store", "main .*gen-2$"],
] as const) {
  test(`a member exits after it fails to open ${name}, and starts again`, async (t) => {
    const [spec] = await planMembers(tempDir(t), 1);
    await assertExits(launchMember(t, spec, failing(t, pattern)), spec);
    await using member = createMember(spec);
    await member.start();
  });
}

test("corruption at an open is recorded, and repaired by the next process", async (t) => {
  const specs = await planMembers(tempDir(t), 3);
  const members = specs.map((spec) => createMember(spec, { args: shortWalRetention }));
  t.after(() => Promise.all(members.map((member) => member.dispose())));
  await Promise.all(members.map((member) => member.start()));
  const [spec, victim] = [specs[0], members[0]!];
  const has = (name: string): boolean => existsSync(join(spec.dataDir, "member", name));
  const writes = new AcknowledgedWrites();
  for (const pattern of ["main .*gen-\\d+$", "worker .*gen-\\d+$"]) {
    await waitFor("the member is a voter that can be repaired", () => has("rejoin.json") && !has("previous"), 60_000);
    await victim.stop();
    await writes.write(members[1]!.endpoint, 1);
    await assertExits(launchMember(t, spec, failing(t, pattern, "corrupt")), spec);
    assert(has("quarantine.json"));
    // The repair loads a snapshot. That open fails too, but not because of the member's data.
    await assertExits(launchMember(t, spec, failing(t, "load-\\d+.tmp$")), spec);
    assert(!has("quarantine.json"));
    await victim.start();
    await writes.verify(victim.endpoint);
  }
});

test("snapshot restore logs its opens, and leaves nothing after a failed one", async (t) => {
  const dir = tempDir(t);
  const [spec] = await planMembers(dir, 1);
  await using member = createMember(spec);
  await member.start();
  const [file, dataDir] = [join(dir, "backup.db"), join(dir, "restored")];
  await runQuorate(["snapshot", "save", file, `--endpoints=${member.endpoint}`]);
  for (const pattern of ["main .*holder$", "main .*gen-1$", "worker .*gen-1$", "nothing"]) {
    const args = ["snapshot", "restore", file, "--exact", `--data-dir=${dataDir}`];
    const { status, stderr } = await runQuorate(args, { env: failing(t, pattern) });
    assertOpensAreLogged(stderr);
    assert.equal(status === 0, pattern === "nothing", stderr);
    assert.equal(existsSync(join(dataDir, "member")), pattern === "nothing");
  }
});
