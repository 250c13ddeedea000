// `npm run bench -- releases`: the time until a release has reached every subscriber, against a bare watch on one key.
import { parseArgs } from "node:util";
import { z } from "zod";
import { ConfigReleases, loadConfig, releaseSource } from "../../../recipes/index.ts";
import { type Client, connect } from "../../../sdk/index.ts";
import { installedTargets } from "../../support/server-under-test.ts";
import { waitFor } from "../../support/wait.ts";
import { inOrderOfRun } from "../lib/run-order.ts";
import { median } from "../lib/statistics.ts";
import { formatTable } from "../lib/text-table.ts";
import { numberOf, UsageError } from "../options.ts";

export const releasesUsage = `Usage: npm run bench -- releases [options]

Measures the time from the start of publish() until the last subscriber has validated and applied the release, and the time
from the start of a put of the same document until the last bare watch has received it. Each subscriber has its own
connection; all run in this process. Exits with 1 if the ratio exceeds 2.
  --subscribers N  default 1000
  --runs N         default 15; the two take turns, and medians are shown
  --help
`;

const maxRatio = 2;
const warmUpRuns = 3;
const startedAtOnce = 50;
const name = "bench/releases";
const bareKey = "bench/bare";

const schema = z.object({
  run: z.number(),
  http: z.object({ port: z.number(), timeoutMs: z.number(), maxConnections: z.number() }),
  db: z.object({ host: z.string(), port: z.number(), poolSize: z.number() }),
  flags: z.record(z.string(), z.boolean()),
});

const valuesOf = (run: number): z.input<typeof schema> => ({
  run,
  http: { port: 8080, timeoutMs: 1000, maxConnections: 500 },
  db: { host: "db.internal", port: 5432, poolSize: 20 },
  flags: Object.fromEntries(Array.from({ length: 10 }, (_, index) => [`feature${index}`, index % 2 === 0])),
});

export async function runReleases(args: readonly string[]): Promise<number> {
  const { subscribers, runs, help } = parseReleasesOptions(args);
  if (help) {
    process.stdout.write(releasesUsage);
    return 0;
  }
  const rows: string[][] = [];
  let isWithinLimit = true;
  for (const target of installedTargets()) {
    await using server = await target.start();
    const { bare, release } = await measure(server.endpoint, subscribers, runs);
    isWithinLimit &&= release <= bare * maxRatio;
    rows.push([target.name, `${bare.toFixed(1)} ms`, `${release.toFixed(1)} ms`, (release / bare).toFixed(2)]);
  }
  const titles = ["bare watch", "release", "ratio"].map((title) => ({ title }));
  process.stdout.write(`${formatTable([{ title: `${subscribers} subscribers`, align: "left" }, ...titles], rows)}\n`);
  return isWithinLimit ? 0 : 1;
}

async function measure(endpoints: string, subscribers: number, runs: number) {
  const open = () =>
    connect({
      endpoints,
      requestTimeout: "1m",
      connectTimeout: "1m",
      liveness: { probeAfter: "5m", deadAfter: "10m" },
    });
  await using writer = await open();
  const publisher = new ConfigReleases(writer, name);
  await publisher.publish(valuesOf(0));
  const clients: Client[] = [];
  let onDelivery = (): void => undefined;
  const subscribe = async (): Promise<void> => {
    const client = await open();
    // Keepalives are rare, so that they do not disturb either measurement.
    const source = releaseSource(client, name, {
      instance: `i${clients.push(client)}`,
      session: { ttl: "1h" },
      required: false,
    });
    (await loadConfig({ schema, sources: [source], timeout: "5m" })).on("change", () => onDelivery());
    const watch = client.watch(bareKey);
    await watch.ready;
    void (async () => {
      for await (const _ of watch) onDelivery();
    })();
  };
  const timesMs = { bare: [] as number[], release: [] as number[] };
  try {
    while (clients.length < subscribers) {
      await Promise.all(Array.from({ length: Math.min(startedAtOnce, subscribers - clients.length) }, subscribe));
    }
    for (let run = 1; run <= warmUpRuns + runs; run++) {
      for (const kind of inOrderOfRun(["bare", "release"] as const, run)) {
        let left = subscribers;
        const delivered = new Promise<number>((resolve) => {
          onDelivery = () => void (--left === 0 && resolve(performance.now()));
        });
        const values = valuesOf(run);
        const startMs = performance.now();
        await (kind === "bare" ? writer.kv.put(bareKey, JSON.stringify(values)) : publisher.publish(values));
        const elapsedMs = (await delivered) - startMs;
        if (run > warmUpRuns) timesMs[kind].push(elapsedMs);
        // The reports of a release must not slow down the next measurement.
        const hasReported = async () => (await publisher.status()).instances.every(({ state }) => state === "applied");
        await waitFor("every subscriber has reported", hasReported, 300_000, 250);
      }
    }
  } finally {
    await Promise.all(clients.map((client) => client.close({ revokeLeases: false })));
  }
  return { bare: median(timesMs.bare), release: median(timesMs.release) };
}

function parseReleasesOptions(args: readonly string[]) {
  const text = { type: "string" } as const;
  try {
    const { values } = parseArgs({
      args: [...args],
      options: { subscribers: text, runs: text, help: { type: "boolean" } },
    });
    return {
      subscribers: numberOf("subscribers", values.subscribers ?? "1000", 1),
      runs: numberOf("runs", values.runs ?? "15", 1),
      help: values.help ?? false,
    };
  } catch (cause) {
    if (cause instanceof UsageError) throw cause;
    throw new UsageError((cause as Error).message, { cause });
  }
}
