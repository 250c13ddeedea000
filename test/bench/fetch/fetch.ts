// `npm run bench -- fetch`: throughput of fetch by service name, relative to the global fetch with fixed addresses.
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { Registry } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import { launchNode } from "../../support/process.ts";
import { quorateTarget } from "../../support/server-under-test.ts";
import { inOrderOfRun } from "../lib/run-order.ts";
import { median, spreadOf } from "../lib/statistics.ts";
import { formatCount, formatRatio, formatTable } from "../lib/text-table.ts";
import { numberOf, UsageError } from "../options.ts";

export const fetchUsage = `Usage: npm run bench -- fetch [options]

Sends requests to three HTTP servers in another process: with the global fetch and their addresses in turn, and with
registry.createFetch() and default options. The goal is a ratio of at least 0.90.
  --seconds N      length of a run; default 2
  --runs N         default 5, interleaved, after one run of warm-up; medians are shown
  --concurrency N  requests in flight; default 1 and 32
  --help
`;

const payload = JSON.stringify({ note: "x".repeat(200) });
const workloads: { readonly [name: string]: () => RequestInit | undefined } = {
  GET: () => undefined,
  "GET with a signal": () => ({ signal: new AbortController().signal }),
  POST: () => ({ method: "POST", body: payload, headers: { "content-type": "application/json" } }),
};

export async function runFetch(args: readonly string[]): Promise<number> {
  const options = parseFetchOptions(args);
  if (options.help) {
    process.stdout.write(fetchUsage);
    return 0;
  }
  await using server = await quorateTarget().start();
  await using backend = launchNode([fileURLToPath(new URL("./backend.js", import.meta.url))]);
  await backend.waitForOutput("]\n");
  const ports = JSON.parse(backend.stdout) as readonly number[];
  await using client = await connect({ endpoints: server.endpoint, connectTimeout: "60s" });
  const registry = new Registry(client);
  for (const port of ports) await registry.register({ service: "billing", address: "127.0.0.1", port });
  await using byName = registry.createFetch();

  const rows: string[][] = [];
  let turn = 0;
  for (const [name, init] of Object.entries(workloads)) {
    for (const concurrency of options.concurrencies) {
      const plain = {
        rates: [] as number[],
        send: () => fetch(`http://127.0.0.1:${ports[turn++ % ports.length]}/invoices`, init()),
      };
      const named = { rates: [] as number[], send: () => byName("http://billing/invoices", init()) };
      for (let run = 0; run <= options.runs; run++) {
        for (const { rates, send } of inOrderOfRun([plain, named], run)) {
          const rate = await measureRate(send, concurrency, options.seconds);
          if (run > 0) rates.push(rate);
        }
      }
      const ratio = spreadOf(named.rates.map((rate, run) => rate / plain.rates[run]!));
      const rates = [plain, named].map(({ rates }) => formatCount(median(rates)));
      rows.push([name, String(concurrency), ...rates, ...[ratio.median, ratio.min, ratio.max].map(formatRatio)]);
      process.stderr.write(`${name}, ${concurrency} in flight: ${formatRatio(ratio.median)}\n`);
    }
  }
  const titles = ["in flight", "global fetch/s", "by name/s", "ratio", "min", "max"];
  const columns = [{ title: "request", align: "left" as const }, ...titles.map((title) => ({ title }))];
  process.stdout.write(`${formatTable(columns, rows)}\n`);
  return 0;
}

/** Returns verified responses per second in a closed loop. */
async function measureRate(send: () => Promise<Response>, concurrency: number, seconds: number): Promise<number> {
  const startMs = performance.now();
  let count = 0;
  const work = async (): Promise<void> => {
    while (performance.now() - startMs < seconds * 1000) {
      const { id } = (await (await send()).json()) as { readonly id?: number };
      if (id !== 42) throw new Error(`unexpected response: id ${id}`);
      count += 1;
    }
  };
  await Promise.all(Array.from({ length: concurrency }, work));
  return (count * 1000) / (performance.now() - startMs);
}

function parseFetchOptions(args: readonly string[]) {
  const text = { type: "string" } as const;
  const flags = { seconds: text, runs: text, concurrency: text, help: { type: "boolean" } } as const;
  try {
    const { values } = parseArgs({ args: [...args], options: flags });
    return {
      seconds: numberOf("seconds", values.seconds ?? "2", 0.01),
      runs: numberOf("runs", values.runs ?? "5", 1),
      concurrencies: values.concurrency === undefined ? [1, 32] : [numberOf("concurrency", values.concurrency, 1)],
      help: values.help ?? false,
    };
  } catch (cause) {
    if (cause instanceof UsageError) throw cause;
    throw new UsageError((cause as Error).message, { cause });
  }
}
