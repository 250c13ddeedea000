// A command that rejects an argument has changed nothing. Each command that changes the cluster or a file is run with every
// output format, with invalid values of each flag, and with invalid positional arguments.
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { silentLogger } from "../../../../lib/log/logger.ts";
import { systemUser } from "../../../../server/core/state/auth/auth-command.ts";
import { systemEnv } from "../../../../server/lifecycle/system-env.ts";
import { startMemberOn } from "../../../../server/server.ts";
import type { Command } from "../../../../tools/cli/client/command.ts";
import { loadCommands } from "../../../../tools/cli/client/command-description.ts";
import { commandTable } from "../../../../tools/cli/client/commands-table.ts";
import { resolveConfig } from "../../../../tools/cli/serve/resolve-config.ts";
import { isLongRun } from "../../../support/iterations.ts";
import { contentOf } from "../../../support/local-member.ts";
import { freeUrls, memberFlags } from "../../../support/members.ts";
import { runInProcess } from "../run-program.ts";

interface Sample {
  /** Arguments after the command's name, with which it succeeds. `$N` is unique, and `$ID` is from `prepare`'s output. */
  readonly args: string;
  readonly prepare?: readonly string[];
  readonly input?: string;
  /** It needs a second member or a client, or leaves no trace in the state that is compared. */
  readonly mayNotChange?: true;
}

const published = ["config publish c$N value.json --create"];
const instance = ["service add-persistent s$N --address=10.0.0.1:80 --id=i"];
const job = ['put j$N//job/history {"kind":"schedule","results":[]}'];
const queue = ["queue pause q$N --create"];
const learner = ["member add m$N --learner --peer-urls=https://127.0.0.1:$N"];
const role = ["role add r$N"];
const user = [...role, "user add u$N:secret"];
const app = ["app create a$N"];
const context = ["context set x --endpoints=127.0.0.1:1"];

const samples: { readonly [command: string]: Sample | readonly Sample[] } = {
  put: { args: "k v" },
  del: { args: "k", prepare: ["put k v"] },
  txn: { args: "", input: "\nput k v\n\n\n" },
  "lease grant": { args: "1000" },
  "lease revoke": { args: "$ID", prepare: ["lease grant 1000"] },
  "lease keep-alive": { args: "$ID --once", prepare: ["lease grant 1000"], mayNotChange: true },
  import: { args: "- --add-prefix=i$N/", input: '{"key":"k","value":"v"}\n{"end":1}\n' },
  undo: { args: "--prefix=u$N --to=$BEFORE --from=$AFTER --yes", prepare: ["put u$N v"] },
  lock: [{ args: "l$N" }, { args: "l$N -- true" }],
  elect: { args: "e$N me" },
  "job run": { args: "j$N", prepare: job, mayNotChange: true },
  "job withdraw": { args: "j$N", prepare: [...job, 'put j$N//job/control/request {"by":"ann"}'] },
  "job pause": { args: "j$N", prepare: job },
  "job resume": { args: "j$N", prepare: [...job, "job pause j$N"] },
  "job delete": { args: "j$N", prepare: job },
  "queue retry": { args: "q", mayNotChange: true },
  "queue discard": { args: "q$N --all --yes", prepare: [...queue, "put q$N//poison/00100-5-8.0a1b2c3d v"] },
  "queue pause": { args: "q$N --create" },
  "queue resume": { args: "q$N", prepare: queue },
  "topic skip": {
    args: "t$N r",
    prepare: ["put t$N/readers/r 1", "put t$N/published/count x"],
    mayNotChange: true,
  },
  "service register": { args: "s$N --address=10.0.0.1:80" },
  "service drain": { args: "s$N i", prepare: instance },
  "service resume": { args: "s$N i", prepare: [...instance, "service drain s$N i"] },
  "service set-weight": { args: "s$N i 5", prepare: instance },
  "service add-persistent": { args: "s$N --address=10.0.0.1:80" },
  "service delete-persistent": { args: "s$N i", prepare: instance },
  "config publish": { args: "c$N value.json --create --wait" },
  "config set": { args: "c$N a=2 --wait", prepare: published },
  "config unset": { args: "c$N a --wait", prepare: published },
  "config copy": { args: "d$N --source-name=c$N --create --wait", prepare: published },
  "config widen": { args: "c$N --canary-percent=50 --wait", prepare: published, mayNotChange: true },
  "config promote": { args: "c$N --force --wait", prepare: published, mayNotChange: true },
  "config rollback": { args: "c$N --wait", prepare: [...published, "config set c$N a=2"] },
  "config finish": { args: "c$N", prepare: published, mayNotChange: true },
  "config delete": { args: "c$N", prepare: published },
  "config rotate-keys": { args: "c$N", prepare: published, mayNotChange: true },
  "config render": { args: "c$N --template=value.json --output=rendered", prepare: published },
  "config exec": { args: "c$N --cache-file=cache -- true", prepare: published },
  "member add": { args: "m$N --learner --peer-urls=https://127.0.0.1:$N" },
  "member remove": { args: "$ID", prepare: learner },
  "member update": { args: "$ID --peer-urls=https://127.0.0.2:$N", prepare: learner },
  "member promote": { args: "$ID", prepare: learner, mayNotChange: true },
  "member resize": { args: "2", prepare: ["member resize 1"] },
  "snapshot save": { args: "backup.db" },
  "snapshot restore": {
    args: "backup.db --data-dir=restored --pki-dir=pki --recovery-key=$ID",
    prepare: ["cert create-recovery-key --yes", "snapshot save backup.db"],
  },
  compaction: { args: "$AFTER", prepare: ["put k v"] },
  defrag: { args: "", mayNotChange: true },
  "alarm disarm": { args: "", prepare: ["(raise an alarm)"] },
  "move-leader": { args: "1", mayNotChange: true },
  "downgrade enable": { args: "3.5", prepare: ["?downgrade cancel"], mayNotChange: true },
  "downgrade cancel": { args: "", prepare: ["?downgrade enable 3.5"], mayNotChange: true },
  "check perf": { args: "--duration=1ms --prefix=p$N/", mayNotChange: true },
  "check datascale": { args: "--keys=1 --prefix=p$N/", mayNotChange: true },
  "app apply": { args: "--file=-", input: "applications: { a$N: { locks: [l$N] } }" },
  "app create": [{ args: "a$N" }, { args: "a$N", prepare: ["cert issue a$N"] }],
  "app reissue": { args: "a$N", prepare: app },
  "app revoke": { args: "a$N", prepare: app },
  "app delete": { args: "a$N", prepare: app },
  "user add": { args: "u$N:secret --role=r$N", prepare: role },
  "user delete": { args: "u$N", prepare: user },
  "user passwd": { args: "u$N --interactive=false", prepare: user, input: "other\n" },
  "user grant-role": { args: "u$N r$N", prepare: user },
  "user revoke-role": { args: "u$N r$N", prepare: [...user, "user grant-role u$N r$N"] },
  "role add": { args: "r$N" },
  "role delete": { args: "r$N", prepare: role },
  "role grant-permission": { args: "r$N read k", prepare: role },
  "role revoke-permission": { args: "r$N k", prepare: [...role, "role grant-permission r$N read k"] },
  "cert issue": { args: "u$N" },
  "cert export": { args: "a$N.context.json out", prepare: app },
  "cert revoke": { args: "u$N-cert/cert.pem", prepare: ["cert issue u$N"] },
  "cert create-recovery-key": { args: "--yes" },
  "cert create-ca": { args: "cas" },
  "cert rotate-ca": { args: "trust new --pki-dir=old", prepare: ["cert create-ca old", "cert create-ca new"] },
  "token create": { args: "" },
  "token revoke": { args: "$ID", prepare: ["token create"] },
  "quota set": { args: "q$N --max-keys=5" },
  "quota delete": { args: "q$N", prepare: ["quota set q$N --max-keys=5"] },
  "quota import": [
    { args: "-", input: '{"quotas":[{"prefix":"q$N","maxKeys":5,"maxBytes":0}],"rateLimits":[]}' },
    ...["", "x".repeat(5000)].map((prefix) => ({
      args: "-",
      input: `{"quotas":[{"prefix":"q$N","maxKeys":5,"maxBytes":0},{"prefix":"${prefix}","maxKeys":5,"maxBytes":0}],"rateLimits":[]}`,
      mayNotChange: true as const,
    })),
  ],
  "rate-limit set": { args: "u$N --requests-per-second=5", prepare: user },
  "rate-limit delete": { args: "u$N", prepare: [...user, "rate-limit set u$N --requests-per-second=5"] },
  "context set": { args: "x --endpoints=127.0.0.1:1" },
  "context use": { args: "x", prepare: context },
  "context delete": { args: "x", prepare: context },
  "auth disable": { args: "", prepare: ["auth enable"] },
  "auth enable": { args: "", prepare: ["auth disable"] },
};

const readOnly =
  /^(get|watch|export|doctor|endpoint|top|history|explain|hashkv|completion|options|version)\b| (list|items|get|show|status|diff|history|export|timetolive|validate|keygen|generate|xds-bootstrap)$/;
/** Servers and services, which have tests of their own. */
const longRunning = /^(init|install|uninstall|make-mirror|console|run|registry serve|gateway start|grpc-proxy start)$/;

/** `file` is a file and `dir` is a directory, so neither can be an output, even for root. */
const badTexts = ["", "file/below", "dir", ...(isLongRun ? ["x".repeat(300)] : [])];
const badPaths = isLongRun ? badTexts : ["file/below"];
const badValues = {
  string: badPaths,
  list: badPaths,
  urls: badPaths,
  integer: ["-1"],
  size: ["-1"],
  duration: ["-1s"],
  boolean: isLongRun ? ["true"] : [],
};

function variantsOf({ flags = [] }: Command, args: readonly string[]): (readonly string[])[] {
  const end = args.includes("--") ? args.indexOf("--") : args.length;
  const added = [
    ...["json", "table", "fields", "protobuf", "yaml"].map((format) => `--write-out=${format}`),
    "--command-timeout=-1s",
    "surplus",
    ...flags.flatMap(({ name, type }) => badValues[type].map((value) => `--${name}=${value}`)),
  ];
  const positions = [...args.keys()].filter((index) => index < end && !args[index]!.startsWith("--"));
  return [
    // A flag replaces that of the sample, because the parser would reject both before the command sees the value.
    ...added.map((arg) => {
      const own = args.findIndex((each) => arg.startsWith("--") && each.split("=")[0] === arg.split("=")[0]);
      return own < 0 ? args.toSpliced(end, 0, arg) : args.with(own, arg);
    }),
    ...positions.flatMap((index) => badTexts.map((text) => args.with(index, text))),
  ];
}

const root = mkdtempSync(join(tmpdir(), "quorate-test-"));
const pkiDir = join(root, "pki");
const flags = memberFlags({ ...(await freeUrls("https")), dataDir: join(root, "data") });
// A backup would change the settings at any time.
const resolved = await resolveConfig(
  [...flags, `--pki-dir=${pkiDir}`, "--max-learners=100", "--bcrypt-cost=4", "--backup-location=none"],
  {},
  true,
);
assert(resolved.kind === "config");
const member = await startMemberOn(systemEnv, resolved.config.member, {
  logger: silentLogger,
  onFailed: assert.ifError,
});
const { machine } = member.replica;
after(async () => {
  await member.close();
  process.chdir(tmpdir());
  rmSync(root, { recursive: true });
});

function stateOf(): { readonly [part: string]: unknown } {
  const { mvcc, settings, quotas, downgradeTarget } = machine;
  const rows = (["members", "alarms", "authUsers", "authRoles"] as const).map((table) => [
    table,
    [...mvcc.backend.scan(table, "", undefined)].map(({ key, value }) => key + Buffer.from(value).toString("hex")),
  ]);
  return {
    ...Object.fromEntries(rows),
    // The short leases of sessions expire at any time.
    leases: [...machine.leases.list()].filter(({ ttlSeconds }) => ttlSeconds === 1000).length,
    revisions: [mvcc.currentRevision, mvcc.compactRevision],
    settings: settings.list(""),
    quotas: quotas.list().map(({ prefix }) => prefix),
    downgradeTarget,
    auth: machine.auth.isEnabled,
    files: [contentOf("."), contentOf(join(pkiDir, "ca"))],
  };
}

/** A command that holds something is interrupted, which counts as a success. */
async function run(args: readonly string[], input = "") {
  const env = { QUORATECTL_PKI_DIR: pkiDir, XDG_CONFIG_HOME: process.cwd(), PATH: process.env["PATH"] };
  const revision = machine.mvcc.currentRevision;
  let [hasBegun, wasInterrupted] = [false, false];
  const timer = setInterval(
    () => {
      if (hasBegun) wasInterrupted = process.emit("SIGINT", "SIGINT") || wasInterrupted;
      hasBegun = machine.mvcc.currentRevision > revision;
    },
    /^(lock|elect|service register) /.test(args.join(" ")) ? 200 : 10_000,
  );
  const { status, stdout, stderr } = await runInProcess(args, { env, input }).finally(() => clearInterval(timer));
  // Whether a program can run is known only when it is started.
  const hasProgramFailed = /failed to (run|reload) /.test(stderr);
  return {
    hasFailed: status !== 0 && stderr.includes("Error: ") && !wasInterrupted && !hasProgramFailed,
    stdout: stdout.toString(),
    stderr,
  };
}

/** The session of an earlier command would expire during a later one, and delete its keys. */
async function endSessions(): Promise<void> {
  for (const { id, ttlSeconds } of [...machine.leases.list()])
    if (ttlSeconds !== 1000) await run(["lease", "revoke", id.toString(16)]);
}

let count = 10_000;

/** Prepares a new directory and new objects. Returns the function that fills in the placeholders. */
async function prepare(sample: Sample): Promise<(text: string) => string> {
  const values = { N: ++count, ID: "", BEFORE: machine.mvcc.currentRevision, AFTER: 0 };
  const fill = (text: string) => text.replace(/\$([A-Z]+)/g, (_, name: keyof typeof values) => String(values[name]));
  process.chdir(mkdtempSync(join(root, "case-")));
  mkdirSync("dir");
  writeFileSync("dir/file", "");
  writeFileSync("file", "");
  writeFileSync("value.json", '{"a":1,"b":1}');
  for (const line of sample.prepare ?? []) {
    if (line === "(raise an alarm)") {
      await member.replica.proposeInternal(
        {
          kind: "alarm",
          alarm: { memberId: 1n, type: "no-space" },
          isRaised: true,
        },
        systemUser,
      );
      continue;
    }
    // A line that starts with a question mark may fail.
    const { hasFailed, stdout, stderr } = await run(fill(line.replace("?", "")).split(" "));
    assert(!hasFailed || line.startsWith("?"), `${line}: ${stderr}`);
    values.ID ||= /(?:^lease|^Member|"id":|"recoveryKey":) +"?([^\s"]+)/m.exec(stdout)?.[1] ?? "";
  }
  values.AFTER = machine.mvcc.currentRevision;
  return fill;
}

for (const command of await loadCommands(commandTable)) {
  const { name } = command;
  if ((readOnly.test(name) && !(name in samples)) || longRunning.test(name)) continue;
  test(`${name} changes nothing if it fails`, async (t) => {
    const problems: string[] = [];
    for (const sample of [samples[name] ?? assert.fail("add a sample for this command")].flat()) {
      const valid = sample.args.split(" ").filter((arg) => arg !== "");
      const cases = [valid, ...variantsOf(command, valid)];
      let fill: ((text: string) => string) | undefined;
      for (const args of cases) {
        fill ??= await prepare(sample);
        await endSessions();
        const before = stateOf();
        const { hasFailed, stderr } = await run([...name.split(" "), ...args.map(fill)], fill(sample.input ?? ""));
        const changed = Object.entries(stateOf()).flatMap(([part, value]) =>
          JSON.stringify(value) === JSON.stringify(before[part]) ? [] : [part],
        );
        if (args === valid && !sample.mayNotChange) assert(!hasFailed && changed.length > 0, `no effect: ${stderr}`);
        const line = args.map((arg) => arg.slice(0, 40)).join(" ");
        if (hasFailed && changed.length > 0)
          problems.push(`${name} ${line} changed ${changed}: ${stderr.slice(0, 150)}`);
        if (changed.length > 0) fill = undefined;
      }
      t.diagnostic(`${cases.length} cases`);
    }
    if (name === "alarm disarm") await run(["alarm", "disarm"]);
    assert.deepEqual(problems, []);
  });
}
