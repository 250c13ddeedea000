// `npm run bench -- growth`: the time and memory needed to fill a large store and to restart with it. Servers are
// measured sequentially.
import { parseArgs } from "node:util";
import { type Client, connect, op } from "../../../sdk/index.ts";
import { ProgressBar } from "../../../tools/cli/client/progress-bar.ts";
import { installedTargets, type ServerUnderTest, type Target } from "../../support/server-under-test.ts";
import { anonymousMemoryBytes, peakMemoryBytes } from "../lib/process-usage.ts";
import { formatTable } from "../lib/text-table.ts";
import { numberOf, UsageError } from "../options.ts";

export const growthUsage = `Usage: npm run bench -- growth [options]

Writes keys in transactions of 100, ends the server in order, starts it again and asks for one key. Prints the time and the
largest memory of each, for our member and, where it is found, for etcd. That memory includes cached pages of the mapped store;
"anonymous" excludes them, and is read when the writes end.
  --keys N    default 1000000; 10000000 take some 8 GB of disk and 10 minutes
  --bytes N   size of each value; default 256
  --only NAME measure quorate or etcd alone
  --help
`;

interface Growth {
  readonly writeSeconds: number;
  readonly writeMemoryBytes: number;
  readonly writeAnonymousBytes: number;
  readonly firstReadSeconds: number;
  readonly startMemoryBytes: number;
}

const putsPerTxn = 100;
const txnsInFlight = 16;
const quotaBytes = 64 * 2 ** 30;
/** A server that indexes its whole store at startup may take minutes. */
const startTimeoutMs = 1_200_000;

export async function runGrowth(args: readonly string[]): Promise<number> {
  const options = parseGrowthOptions(args);
  if (options.help) {
    process.stdout.write(growthUsage);
    return 0;
  }
  const rows: string[][] = [];
  for (const target of installedTargets().filter(({ name }) => name === (options.only ?? name))) {
    const growth = await grow(target, options.keys, options.bytes);
    rows.push([
      target.name,
      `${growth.writeSeconds.toFixed(0)} s`,
      mebibytes(growth.writeMemoryBytes),
      mebibytes(growth.writeAnonymousBytes),
      `${growth.firstReadSeconds.toFixed(1)} s`,
      mebibytes(growth.startMemoryBytes),
    ]);
  }
  const columns = [
    { title: `${options.keys.toLocaleString("en")} keys of ${options.bytes} bytes`, align: "left" as const },
    { title: "write time" },
    { title: "memory" },
    { title: "anonymous" },
    { title: "restart to first read" },
    { title: "memory" },
  ];
  process.stdout.write(`${formatTable(columns, rows)}\n`);
  return 0;
}

const mebibytes = (bytes: number): string => `${Math.round(bytes / 2 ** 20).toLocaleString("en")} MiB`;

async function grow(target: Target, keys: number, bytes: number): Promise<Growth> {
  await using server = await target.start({ args: ["--quota-backend-bytes", String(quotaBytes)], startTimeoutMs });
  const progress = new ProgressBar(`writing to ${target.name}`);
  let startMs = performance.now();
  await using client = await connect({ endpoints: server.endpoint, requestTimeout: "5m" });
  await write(client, keys, bytes, progress);
  const writeSeconds = (performance.now() - startMs) / 1000;
  const writeMemoryBytes = peakMemoryBytes(server.pid!);
  const writeAnonymousBytes = anonymousMemoryBytes(server.pid!);
  await client.close();
  await server.stop();
  progress.update(1, "restarting");
  startMs = performance.now();
  await server.start();
  const firstReadSeconds = (await firstRead(server, keys)) - startMs / 1000;
  const startMemoryBytes = peakMemoryBytes(server.pid!);
  return { writeSeconds, writeMemoryBytes, writeAnonymousBytes, firstReadSeconds, startMemoryBytes };
}

const keyOf = (index: number): string => `growth/${String(index).padStart(10, "0")}`;

async function write(client: Client, keys: number, bytes: number, progress: ProgressBar): Promise<void> {
  const value = "v".repeat(bytes);
  let next = 0;
  const writer = async (): Promise<void> => {
    while (next < keys) {
      const first = next;
      next += putsPerTxn;
      const count = Math.min(putsPerTxn, keys - first);
      const puts = Array.from({ length: count }, (_, index) => op.put(keyOf(first + index), value));
      await client
        .txn()
        .then(...puts)
        .commit();
      progress.update(first / keys, `${first.toLocaleString("en")} keys`);
    }
  };
  await Promise.all(Array.from({ length: txnsInFlight }, writer));
}

/** Returns the monotonic time, in seconds, of the first successful read. */
async function firstRead(server: ServerUnderTest, keys: number): Promise<number> {
  await using client = await connect({ endpoints: server.endpoint, requestTimeout: "5m", connectTimeout: "5m" });
  const found = await client.kv.get(keyOf(Math.floor(keys / 2)));
  if (found === undefined) throw new Error(`${server.target} has lost a key`);
  return performance.now() / 1000;
}

function parseGrowthOptions(args: readonly string[]) {
  const text = { type: "string" } as const;
  const flags = { keys: text, bytes: text, only: text, help: { type: "boolean" } } as const;
  try {
    const { values } = parseArgs({ args: [...args], options: flags });
    if (values.only !== undefined && values.only !== "quorate" && values.only !== "etcd")
      throw new UsageError(`--only ${values.only}: quorate or etcd`);
    return {
      keys: numberOf("keys", values.keys ?? "1000000", 1),
      bytes: numberOf("bytes", values.bytes ?? "256", 1),
      only: values.only,
      help: values.help ?? false,
    };
  } catch (cause) {
    if (cause instanceof UsageError) throw cause;
    throw new UsageError((cause as Error).message, { cause });
  }
}
