// `npm run bench -- leases`: the cost of keeping many leases alive through the SDK. The server runs in a separate
// process, so that client and server CPU time can be measured separately.
import { parseArgs } from "node:util";
import { connect } from "../../../sdk/index.ts";
import { installedTargets } from "../../support/server-under-test.ts";
import { sleep } from "../../support/wait.ts";
import { cpuTimeOf } from "../lib/process-usage.ts";
import { numberOf, UsageError } from "../options.ts";

export const leasesUsage = `Usage: npm run bench -- leases [options]

Keeps leases alive with one client and prints the share of a core that this takes, the client's and the server's.
  --leases N     default 10000
  --ttl SECONDS  default 60
  --seconds N    measured time; default 60, so that each lease is renewed about three times
  --server NAME  quorate (default), or etcd, found on PATH or in QUORATE_ETCD_DIR
  --help
`;

/** The number of concurrent grants. */
const grantsAtOnce = 100;

export async function runLeases(args: readonly string[]): Promise<number> {
  const options = parseLeasesOptions(args);
  if (options.help) {
    process.stdout.write(leasesUsage);
    return 0;
  }
  const target = installedTargets().find(({ name }) => name === options.server);
  if (target === undefined) throw new UsageError(`invalid --server: ${options.server} is not available`);
  await using server = await target.start();
  await using client = await connect({ endpoints: server.endpoint, requestTimeout: "60s" });
  for (let count = 0; count < options.leases; count += grantsAtOnce) {
    const open = Math.min(grantsAtOnce, options.leases - count);
    await Promise.all(Array.from({ length: open }, () => client.lease.open({ ttl: `${options.ttlSeconds}s` })));
  }
  // Leases granted together are first renewed together. Wait one round for the renewals to spread out.
  await sleep((options.ttlSeconds * 1000) / 3);
  const startMs = performance.now();
  const startCpu = process.cpuUsage();
  const serverStart = cpuTimeOf(server.pid!);
  await sleep(options.seconds * 1000);
  const { user, system } = process.cpuUsage(startCpu);
  const seconds = (performance.now() - startMs) / 1000;
  const serverEnd = cpuTimeOf(server.pid!);
  const held = client.lease.handles.filter((lease) => lease.state === "held").length;
  const share = (cpuSeconds: number): string => `${((cpuSeconds / seconds) * 100).toFixed(1)} % of a core`;
  const serverSeconds = serverEnd.user + serverEnd.system - serverStart.user - serverStart.system;
  process.stdout.write(
    `${held} of ${options.leases} leases of ${options.ttlSeconds} s held on ${target.name} for ${Math.round(seconds)} s\n` +
      `client: ${share((user + system) / 1e6)}\nserver: ${share(serverSeconds)}\n`,
  );
  // Skip revoking thousands of leases; the server is discarded anyway.
  await client.close({ revokeLeases: false });
  return held === options.leases ? 0 : 1;
}

function parseLeasesOptions(args: readonly string[]) {
  const text = { type: "string" } as const;
  const flags = { leases: text, ttl: text, seconds: text, server: text, help: { type: "boolean" } } as const;
  try {
    const { values } = parseArgs({ args: [...args], options: flags });
    return {
      leases: numberOf("leases", values.leases ?? "10000", 1),
      ttlSeconds: numberOf("ttl", values.ttl ?? "60", 1),
      seconds: numberOf("seconds", values.seconds ?? "60", 0.1),
      server: values.server ?? "quorate",
      help: values.help ?? false,
    };
  } catch (cause) {
    if (cause instanceof UsageError) throw cause;
    throw new UsageError((cause as Error).message, { cause });
  }
}
