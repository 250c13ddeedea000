// Interrupts `app create` and `app apply` before and after each of their requests and file operations, and runs them again.
// Nothing takes effect after the interruption, not even a cleanup, as if the process had been killed.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { X509Certificate } from "node:crypto";
import fs, { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, mock, test } from "node:test";
import { systemDisk } from "../../../../lib/files/system-disk.ts";
import { UnaryInvoker } from "../../../../sdk/call/unary-invoker.ts";
import { QuorateError } from "../../../../sdk/index.ts";
import { certificateList } from "../../../../tools/diagnostics/credentials.ts";
import { type AppCluster, appClusters, connectWith } from "./app-cluster.ts";

/** The steps of one command. Each operation is two: it is started, and its result arrives. */
class Steps {
  count = 0;
  interrupted: string | undefined;
  readonly #last: number;

  constructor(last: number) {
    this.#last = last;
  }

  /** @param isRead A read has only one step, because it makes no difference whether it took effect. */
  async run<Result>(name: string, isRead: boolean, operation: () => Promise<Result>): Promise<Result> {
    this.#step(`before ${name}`);
    // The operation's own operations, and the member's if it is in this process, are not steps of the command.
    const result = await running.exit(operation);
    if (!isRead) this.#step(`after ${name}`);
    return result;
  }

  #step(name: string): void {
    if (this.count++ < this.#last) return;
    this.interrupted ??= name;
    throw new QuorateError("UNAVAILABLE", "interrupted by the test");
  }
}

const running = new AsyncLocalStorage<Steps>();

type Operation = (this: unknown, ...args: unknown[]) => Promise<unknown>;

function intercept(object: object, method: string, nameOf: (first: unknown) => string = () => method): void {
  const methods = object as Record<string, Operation>;
  const original = methods[method]!;
  methods[method] = function (...args) {
    const name = nameOf(args[0]);
    const operation = (): Promise<unknown> => original.apply(this, args);
    // Only the lock uses these. Its release stands for the expiry that follows a kill.
    if (/(Lease\w+|Txn)$/.test(name)) return running.exit(operation);
    return running.getStore()?.run(name, /(List|Get|Status|Range)$/.test(name), operation) ?? operation();
  };
}

intercept(UnaryInvoker.prototype, "unary", (method) => (method as { readonly path: string }).path);
intercept(systemDisk, "syncDir");
for (const method of ["mkdir", "rename", "rm"]) intercept(fs.promises, method);
const openFile = fs.promises.open;
const handles: fs.promises.FileHandle[] = [];
fs.promises.open = async (...args) => {
  const handle = await openFile(...args);
  handles.push(handle);
  for (const method of ["writeFile", "sync"]) intercept(handle, method);
  return handle;
};
intercept(fs.promises, "open");
// The SDK takes a file on overlayfs for a temporary one, and the tests may run in a container themselves.
mock.method(fs.promises, "statfs", async () => ({ type: 0 }));
syncBuiltinESMExports();
after(() => Promise.all(handles.map((handle) => handle.close())));

interface Scenario {
  readonly name: string;
  /** Commands that succeed first. All commands of a case run in a new namespace and a new directory. */
  readonly prepare?: readonly string[];
  readonly command: string;
  /** The keys that each application can write afterwards. It has no other permissions besides its registration. */
  readonly expected: { readonly [application: string]: readonly string[] };
  /** The keys that an application can write before and afterwards, and so at any time. */
  readonly kept?: { readonly [application: string]: string };
  readonly needs?: "certificates" | "passwords";
}

const files = {
  "before.yaml": "applications: { api: { keys: [kept, dropped] }, old: {} }",
  "after.yaml": "applications: { api: { keys: [kept], queues: [mails] }, worker: { queues: [mails] } }",
};

const scenarios: readonly Scenario[] = [
  { name: "create", command: "app create api --keys=data", expected: { api: ["data/"] } },
  { name: "create to stdout", command: "app create api --keys=data --output=-", expected: { api: ["data/"] } },
  {
    name: "create over the file of a deleted application",
    prepare: ["app create api", "app delete api"],
    command: "app create api",
    expected: { api: [] },
  },
  {
    name: "create after a revocation",
    prepare: ["app create api", "app revoke api"],
    command: "app create api",
    expected: { api: [] },
    needs: "certificates",
  },
  {
    name: "reissue",
    prepare: ["app create api"],
    command: "app reissue api --yes",
    expected: { api: [] },
    needs: "passwords",
  },
  {
    name: "apply that creates, changes and deletes",
    prepare: ["app apply -f before.yaml"],
    command: "app apply -f after.yaml --prune --yes",
    expected: { api: ["kept/", "mails/"], worker: ["mails/"] },
    kept: { api: "kept/" },
  },
];

/** Tries a write with a file. A certificate that was revoked is not tried, because the client would keep dialing. */
async function tryWrite(cluster: AppCluster, path: string, key: string): Promise<"works" | "denied" | "rejected"> {
  if (!cluster.hasPasswords && !(await certificatesOf(cluster, path)).isValid) return "rejected";
  try {
    await using client = await connectWith(path);
    await client.kv.put(`${key}x`, "");
    return "works";
  } catch (error) {
    const { code } = error as QuorateError;
    if (code !== "PERMISSION_DENIED" && code !== "AUTH_FAILED") throw error;
    return code === "AUTH_FAILED" ? "rejected" : "denied";
  }
}

/** Returns how many certificates of a file's user are not revoked, and whether the file's own is not. */
async function certificatesOf({ root }: AppCluster, path: string) {
  const { subject, serialNumber } = new X509Certificate(JSON.parse(readFileSync(path, "utf8")).tls.cert);
  const user = /^CN=(.*)$/m.exec(subject)![1]!;
  const records = (await root.raw.call(certificateList, { user })).certificates.filter((each) => each.user === user);
  return {
    count: records.filter(({ isRevoked }) => !isRevoked).length,
    isValid: !records.some((record) => record.serialNumber === serialNumber && record.isRevoked),
  };
}

/** Whether the user does not exist, or a file in the working directory has its password. */
async function isPasswordKnown(cluster: AppCluster, user: string): Promise<boolean> {
  if (!(await cluster.root.auth.users.list()).users.includes(user)) return true;
  for (const name of readdirSync(".").filter((each) => /\.(json|pending)$/.test(each))) {
    const isOwn = JSON.parse(readFileSync(name, "utf8")).username === user;
    if (isOwn && (await tryWrite(cluster, `./${name}`, "any")) !== "rejected") return true;
  }
  return false;
}

let count = 0;

/** Returns false if the command has fewer steps. */
async function checkInterruption(cluster: AppCluster, scenario: Scenario, step: number): Promise<boolean> {
  const environment = `n${count++}`;
  const flag = `--namespace=${environment}/`;
  const fileOf = (name: string): string => `./${environment}-${name}.context.json`;
  mkdirSync(join(cluster.dir, environment));
  process.chdir(join(cluster.dir, environment));
  for (const [name, text] of Object.entries(files)) writeFileSync(name, text);
  for (const line of scenario.prepare ?? []) await cluster.must(`${line} ${flag}`);
  const isStdout = scenario.command.endsWith("--output=-");
  const run = async () => {
    const result = await cluster.run(`${scenario.command} ${flag}`);
    if (isStdout && result.stdout.length > 0) writeFileSync(fileOf("api"), result.stdout);
    return result;
  };
  const steps = new Steps(step);
  const first = await running.run(steps, run);
  const at = `step ${step}, ${steps.interrupted}`;

  for (const name of Object.keys(scenario.expected)) {
    const user = `${environment}/${name}`;
    if (cluster.hasPasswords) assert(await isPasswordKnown(cluster, user), `${at}: the password of ${name} is lost`);
    if (!existsSync(fileOf(name))) continue;
    const outcome = await tryWrite(cluster, fileOf(name), `services/${name}/`);
    assert.notEqual(outcome, "denied", `${at}: the file of ${name} connects but is denied`);
  }
  for (const [name, key] of Object.entries(scenario.kept ?? {}))
    assert.equal(await tryWrite(cluster, fileOf(name), key), "works", `${at}: ${name} has lost ${key}`);
  if (first.status !== 0) {
    assert.match(first.stderr, scenario.name === "reissue" ? /interrupted/ : /Run the same command again/, at);
    // Credentials that were printed and are not pending any more have been delivered.
    const isDelivered = isStdout && first.stdout.length > 0 && !readdirSync(".").join().includes(".pending");
    const second = isDelivered ? undefined : await run();
    assert.equal(second?.status ?? 0, 0, `${at}: ${second?.stderr}`);
  }
  await checkResult(cluster, scenario, environment, at);
  return steps.interrupted !== undefined;
}

async function checkResult(cluster: AppCluster, scenario: Scenario, environment: string, at: string): Promise<void> {
  const { auth } = cluster.root;
  const users = (await auth.users.list()).users.filter((user) => user.startsWith(`${environment}/`));
  const roles = (await auth.roles.list()).roles.filter((role) => role.startsWith(`app:${environment}/`));
  const expected = Object.keys(scenario.expected).map((name) => `${environment}/${name}`);
  assert.deepEqual([users, roles], [expected, expected.map((user) => `app:${user}`)], at);
  for (const [name, keys] of Object.entries(scenario.expected)) {
    const path = `./${environment}-${name}.context.json`;
    const all = [...keys, `services/${name}/`];
    const { permissions } = await auth.roles.get(`app:${environment}/${name}`);
    assert.deepEqual(
      permissions.map(({ key }) => key).sort(),
      all.map((key) => `${environment}/${key}`),
      at,
    );
    assert.equal(await tryWrite(cluster, path, all[0]!), "works", `${at}: the file of ${name} does not work`);
    // An unused certificate would be reported before it expires. Each run with --output asks for a new one.
    if (!cluster.hasPasswords && !scenario.command.includes("--output"))
      assert.equal((await certificatesOf(cluster, path)).count, 1, `${at}: a certificate is left over`);
  }
  assert.doesNotMatch(readdirSync(".").join("\n"), /\.pending$/m, at);
  if (scenario.command.startsWith("app apply"))
    await cluster.must(`${scenario.command} --namespace=${environment}/ --dry-run`);
  // Each plan reads all roles.
  for (const user of users) await auth.roles.delete(`app:${user}`);
}

for (const [title, getCluster] of appClusters()) {
  for (const scenario of scenarios.filter(({ needs = title }) => title.startsWith(needs))) {
    test(`${title}: ${scenario.name} converges after any interruption`, async (t) => {
      t.after(() => process.chdir(tmpdir()));
      let step = 0;
      while (await checkInterruption(await getCluster(), scenario, step)) step++;
      assert(step > 10, "the operations are intercepted");
      t.diagnostic(`${step} interruptions`);
    });
  }
}
