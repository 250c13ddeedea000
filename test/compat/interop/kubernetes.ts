// Runs the Kubernetes storage layer tests against Quorate and against the etcd version that they target.
import { spawnSync } from "node:child_process";
import { copyFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { quorateProgram } from "../../support/paths.ts";
import { linesOf, type Outcome, type Run } from "./outcomes.ts";
import { cacheFolder, firstMissing, run, sources } from "./prepare.ts";

const apiServer = "k8s.io/apiserver";
const storage = join("pkg", "storage", "etcd3");
const etcd = "go.etcd.io/etcd/server/v3";
const timeoutMs = 1_800_000;

export const kubernetes = {
  name: "kubernetes",
  implementation: "the tests of Kubernetes' storage layer",
  missing: () => firstMissing("go"),
  async run(): Promise<readonly Run[]> {
    const folder = prepare();
    const runs: Run[] = [];
    for (const [name, server] of [
      ["quorate", [process.execPath, quorateProgram]],
      ["etcd", [join(folder, "etcd")]],
    ] as const) {
      console.log(`kubernetes: running against ${name}`);
      runs.push({ title: `kubernetes, ${name}`, outcomes: await runTests(folder, server) });
    }
    return runs;
  },
};

/** Builds the tests with our server launcher, and the matching etcd. Returns the directory that contains both. */
function prepare(): string {
  const folder = cacheFolder("kubernetes");
  const copy = join(folder, "apiserver");
  for (const file of ["go.mod", "go.sum"]) copyFileSync(join(sources, "kubernetes", file), join(folder, file));
  const found = spawnSync("go", ["mod", "download", "-json", apiServer], { cwd: folder, encoding: "utf8" });
  if (found.status !== 0) throw new Error(`${apiServer} cannot be fetched:\n${found.stdout}${found.stderr}`);
  const { Dir: fetched } = JSON.parse(found.stdout) as { readonly Dir: string };
  rmSync(copy, { recursive: true, force: true });
  run("cp", ["-R", fetched, copy], folder);
  // Go's module cache is read-only.
  run("chmod", ["-R", "u+w", copy], folder);
  copyFileSync(join(sources, "kubernetes", "test_server.go"), join(copy, storage, "testserver", "test_server.go"));
  run("go", ["mod", "edit", "-replace", `${apiServer}=./apiserver`], folder);
  run("go", ["build", "-o", "etcd", etcd], folder);
  run("go", ["test", "-c", "-o", "storage.test", `${apiServer}/${storage}`], folder);
  return folder;
}

/** One line of `go test -json` output. */
interface TestEvent {
  readonly Action: string;
  /** Subtests are named `Test/Subtest`. */
  readonly Test?: string;
  readonly Output?: string;
  readonly Elapsed?: number;
}

async function runTests(folder: string, server: readonly string[]): Promise<readonly Outcome[]> {
  const launch = {
    program: "go",
    args: ["tool", "test2json", "-t", join(folder, "storage.test"), "-test.v=test2json", "-test.timeout=0"],
    cwd: join(folder, "apiserver", storage),
    env: { SERVER: JSON.stringify(server) },
  };
  const { lines, end } = await linesOf(launch, timeoutMs);
  const events = lines.map((line) => JSON.parse(line) as TestEvent);
  const outcomes = events
    .filter(({ Action, Test }) => ["pass", "fail"].includes(Action) && Test !== undefined && !Test.includes("/"))
    .map(({ Action, Test, Elapsed = 0 }) => ({
      case: Test!,
      fault: Action === "pass" ? null : whatFailed(events, Test!),
      milliseconds: Math.round(Elapsed * 1_000),
    }));
  if (end === "0" || outcomes.some(({ fault }) => fault !== null)) return outcomes;
  return [...outcomes, { case: "the tests end", fault: `they ended with ${end}`, milliseconds: 0 }];
}

/** Returns the end of the output of a test and its subtests. */
function whatFailed(events: readonly TestEvent[], test: string): string {
  const said = events.filter(({ Action, Test }) => Action === "output" && Test?.split("/")[0] === test);
  return said
    .map(({ Output }) => Output)
    .join("")
    .slice(-2_000);
}
