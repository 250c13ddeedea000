// `npm run interop -- [NAME...]` runs third-party clients against Quorate and prints the results. See README.md.
import { TestPki } from "../../server/transport/support/certificates.ts";
import { http1 } from "../../server/transport/support/clients.ts";
import { startCluster, type TestOwner } from "../../server/transport/support/member.ts";
import { installedTargets, type ServerUnderTest } from "../../support/server-under-test.ts";
import { waitFor } from "../../support/wait.ts";
import { consulHosts } from "./consul-hosts.ts";
import { kubernetes } from "./kubernetes.ts";
import { type Language, languages } from "./languages.ts";
import { type Launch, type Outcome, outcomeOf, type Run, runCases, tableOf } from "./outcomes.ts";
import { recovery } from "./recovery.ts";
import { type User, users } from "./users.ts";

/** A suite that can be selected by name. */
interface Subject {
  readonly name: string;
  readonly implementation: string;
  missing(): string | undefined;
  run(): Promise<readonly Run[]>;
}

const subjects: readonly Subject[] = [
  ...languages.map((language) => ({ ...language, run: () => runLanguage(language) })),
  ...users.map((user) => ({ ...user, run: () => runUser(user) })),
  consulHosts,
  recovery,
  kubernetes,
];

async function main(wanted: readonly string[]): Promise<number> {
  const unknown = wanted.filter((name) => subjects.every((subject) => subject.name !== name));
  if (unknown.length > 0) {
    throw new Error(`unknown: ${unknown.join(", ")}; known: ${subjects.map(({ name }) => name).join(", ")}`);
  }
  let runCount = 0;
  const faults: string[] = [];
  for (const { name, implementation, missing, run } of subjects) {
    if (wanted.length > 0 && !wanted.includes(name)) continue;
    const lacking = missing();
    if (lacking !== undefined) {
      console.log(`${name} (${implementation}): left out, ${lacking} is not installed`);
      continue;
    }
    console.log(`${name} (${implementation}): preparing`);
    try {
      const runs = await run();
      runCount += runs.length;
      console.log(`\n${tableOf(runs)}\n`);
      for (const { title, outcomes } of runs) {
        for (const outcome of outcomes) {
          if (outcome.fault !== null) faults.push(`${title}, ${outcome.case}: ${outcome.fault}`);
        }
      }
    } catch (error) {
      faults.push(`${name}: ${(error as Error).message}`);
    }
  }
  for (const fault of faults) console.log(fault);
  console.log(faults.length === 0 ? `${runCount} runs without a fault` : `${faults.length} faults`);
  return faults.length === 0 ? 0 : 1;
}

/** Runs a suite against an etcd cluster, if etcd is installed, and against a Quorate cluster. */
async function runUser(user: User): Promise<readonly Run[]> {
  const tries = user.prepare();
  const runs: Run[] = [];
  for (const target of installedTargets()) {
    console.log(`${user.name} (${user.implementation}): running against ${target.name}`);
    const members = await target.startCluster(3);
    try {
      runs.push({ title: `${user.name}, ${target.name}`, outcomes: await tries(members) });
    } finally {
      await Promise.all(members.map((member) => member.dispose()));
    }
  }
  return runs;
}

async function runLanguage(language: Language): Promise<readonly Run[]> {
  const launch = language.prepare();
  const runs: Run[] = [];
  for (const isTls of [false, true]) {
    console.log(`${language.name} (${language.implementation}): running${isTls ? " with TLS" : ""}`);
    runs.push({ title: `${language.name}${isTls ? " TLS" : ""}`, outcomes: await runAgainstMembers(launch, isTls) });
  }
  return runs;
}

async function runAgainstMembers(launch: Launch, isTls: boolean): Promise<readonly Outcome[]> {
  const ends: (() => Promise<unknown>)[] = [];
  const owner: TestOwner = { after: (end) => void ends.push(end) };
  using pki = new TestPki();
  const authority = pki.authority("authority");
  const { certFile, keyFile } = authority.issue({ commonName: "member", hosts: ["localhost", "127.0.0.1"] });
  const scheme = isTls ? "https" : "http";
  const args = isTls ? ["--cert-file", certFile, "--key-file", keyFile] : [];
  try {
    const [member] = await startCluster(owner, { size: 1, clientScheme: scheme, args: () => args });
    // Reads block on a member without a quorum, which lets tests exercise cancellation.
    const [stuck, lost] = await startCluster(owner, { size: 2, clientScheme: scheme, args: () => args });
    await lost!.stop();
    const targets = [member!, stuck!].map(({ endpoint }) => new URL(endpoint).host);
    const outcomes = await runCases(launch, [...targets, ...(isTls ? [authority.certFile] : [])]);
    return [...outcomes, await whatTheyNoticed(member!, stuck!, authority.certPem)];
  } finally {
    for (const end of ends) await end();
  }
}

/** Checks that the members have released the calls and watches that clients canceled. */
async function whatTheyNoticed(member: ServerUnderTest, stuck: ServerUnderTest, ca: string): Promise<Outcome> {
  const metricsOf = async ({ endpoint }: ServerUnderTest): Promise<string> =>
    (await http1(`${endpoint}/metrics`, {}, { ca })).body;
  const handled = async (server: ServerUnderTest, method: string): Promise<number> =>
    [...(await metricsOf(server)).matchAll(/^grpc_server_handled_total\{([^}]*)\} (\d+)$/gm)]
      .filter(([, labels]) => labels!.includes(`"${method}"`))
      .reduce((sum, [, , count]) => sum + Number(count), 0);
  const noticed = async (what: string, condition: () => Promise<boolean>): Promise<void> =>
    waitFor(what, condition, 10_000);
  return outcomeOf("the members noticed", async () => {
    await noticed("no watcher is left", async () =>
      (await metricsOf(member)).includes("\netcd_debugging_mvcc_watcher_total 0\n"),
    );
    await noticed("watches have ended", async () => (await handled(member, "Watch")) >= 2);
    await noticed("reads that waited have ended", async () => (await handled(stuck, "Range")) >= 2);
  });
}

// Exit normally, so that child processes are cleaned up.
for (const signal of ["SIGINT", "SIGTERM"] as const) process.once(signal, () => process.exit(1));
process.exitCode = await main(process.argv.slice(2));
