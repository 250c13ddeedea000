// The command line, against etcdctl and `consul`. A time runs from the start of the process to its exit.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { mustRun } from "../../../support/process.ts";
import { range } from "../../lib/repeat.ts";
import { type Bench, type Measure, type Prepare, type Row, row, timeOf, uniqueName, withEtcd } from "../bench.ts";
import {
  deadLettersOf,
  failureOf,
  keysOf,
  locksOf,
  newKeys,
  newQueue,
  programOf,
  releaseOf,
  serviceOf,
  servicesOf,
  settingsOf,
  value,
} from "../fixtures.ts";

/** Runs the system's own program with the words of `line`, and returns its output. */
export async function cli(bench: Bench, line: string): Promise<string> {
  const { kind, directory, endpoint } = bench.access;
  const env = { HOME: bench.workDir, ETCDCTL_ENDPOINTS: endpoint, CONSUL_HTTP_ADDR: endpoint, CHECKPOINT_DISABLE: "1" };
  const peer = join(directory!, kind === "etcd" ? "etcdctl" : "consul");
  const [program, ...args] = kind === "quorate" ? [process.execPath, programOf(bench)] : [peer];
  return (await mustRun(program!, [...args, ...line.split(" ")], { env, cwd: bench.workDir })).stdout;
}

/** Times a command in which `%` stands for the name that `prepare` returns. With `item`, it must print N of those. */
function command(prepare: Prepare, line: string, item?: RegExp): Measure {
  return async (bench, size) => {
    const name = await prepare(bench, size);
    return timeOf(async () => {
      const output = await cli(bench, line.replaceAll("%", name));
      if (item !== undefined) assert.equal(output.match(item)?.length, size);
    });
  };
}

const key = /\/k\d+/g;

/** Times the import of a file in Consul's format, whose keys are new each time. */
function importing(line: string): Measure {
  return (bench, size) =>
    timeOf(async () => {
      const prefix = await newKeys(bench, 0);
      const entries = range(size).map((index) => ({ key: `${prefix}k${index}`, flags: 0, value: btoa(value) }));
      writeFileSync(join(bench.workDir, "keys.json"), JSON.stringify(entries));
      await cli(bench, line);
    });
}

async function versionsOf({ client }: Bench, size: number): Promise<string> {
  const name = uniqueName("history");
  await Promise.all(range(size).map(() => client.kv.put(name, value)));
  return name;
}

/** Returns the flags that undo the deletion of N keys. */
async function deletionOf(bench: Bench, size: number): Promise<string> {
  const prefix = await newKeys(bench, size);
  const { revision } = await bench.client.kv.delete({ prefix });
  return `--prefix=${prefix} --to=${revision - 1n}`;
}

async function publishing(bench: Bench, size: number): Promise<number> {
  const name = await releaseOf(bench, size);
  return timeOf((round) => {
    writeFileSync(join(bench.workDir, "release.json"), JSON.stringify(settingsOf(size, round)));
    return cli(bench, `config publish ${name} release.json`);
  });
}

async function searching(bench: Bench, size: number): Promise<number> {
  const line = `queue items ${await deadLettersOf(bench, size)} --state dead --match ${failureOf(0)}`;
  return timeOf(async () => assert.deepEqual((await cli(bench, line)).match(/order-\d+-failed/g), [failureOf(0)]));
}

export const cliRows: readonly Row[] = [
  row("cli-get", "`get --prefix` of N keys", 1000, {
    ...withEtcd(command(keysOf, "get --prefix %", key)),
    consul: command(keysOf, "kv get -recurse %", key),
  }),
  row(
    "cli-get-json",
    "`get --prefix -w json` of N keys",
    1000,
    withEtcd(command(keysOf, "get --prefix % -w json", /"key"/g)),
  ),
  row("cli-export", "`export` of N keys", 1000, {
    quorate: command(keysOf, "export %", key),
    consul: command(keysOf, "kv export %", key),
  }),
  row("cli-export-yaml", "`export --format yaml` of N keys", 1000, command(keysOf, "export % --format yaml", key)),
  row("cli-import", "`import` of N keys", 200, {
    quorate: importing("import keys.json"),
    consul: importing("kv import @keys.json"),
  }),
  row("cli-undo", "`undo --dry-run` of N deletions", 500, command(deletionOf, "undo % --dry-run")),
  row("cli-history", "`history` of N versions", 100, command(versionsOf, "history % --limit 10000")),
  row("cli-top", "`top` of N keys", 1000, command(keysOf, "top %")),
  row("cli-leases", "`lease list` of N leases", 100, withEtcd(command(locksOf, "lease list"))),
  row("cli-lock", "`lock` with a command, beside N locks", 100, withEtcd(command(locksOf, "lock other -- /bin/true"))),
  row("cli-service-list", "`service list` of N services", 50, {
    quorate: command(servicesOf, "service list -w simple", /many-/g),
    consul: command(servicesOf, "catalog services", /many-/g),
  }),
  row("cli-service-show", "`service show` of N instances", 100, command(serviceOf, "service show %", /"address"/g)),
  row("cli-explain-service", "`explain service` of N instances", 100, command(serviceOf, "explain service %")),
  row("cli-explain-lock", "`explain lock` beside N locks", 100, command(locksOf, "explain lock %")),
  row("cli-explain-queue", "`explain queue` of N items", 500, command(newQueue, "explain queue %")),
  row("cli-queue-search", "`queue items --match` among N dead letters", 500, searching),
  row("cli-config-get", "`config get` of N settings", 200, command(releaseOf, "config get %", /"k\d+"/g)),
  row("cli-config-publish", "`config publish` of N settings", 200, publishing),
  row("cli-doctor", "`doctor` with N locks, and the data of the rows above", 100, command(locksOf, "doctor")),
];
