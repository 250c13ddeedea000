// `npm run bench -- crash`: how long a killed process keeps its lock and its registration with `revokeOnDisconnect`.
import { once } from "node:events";
import { Mutex, Registry } from "../../../recipes/index.ts";
import { type Client, connect } from "../../../sdk/index.ts";
import { launchNode } from "../../support/process.ts";
import { scopedTempDir } from "../../support/temp-dir.ts";
import { describeMachine } from "../lib/machine.ts";
import { median } from "../lib/statistics.ts";
import { formatTable } from "../lib/text-table.ts";
import { numberOf, parseFlags } from "../options.ts";
import { Cluster } from "../realistic/cluster.ts";
import type { Recorder } from "../realistic/results.ts";
import { quorateTarget } from "../target.ts";

export const crashUsage = `Usage: npm run bench -- crash [options]

Measures the time from SIGKILL to the next holder of a lock, and to the removal of an instance from a resolver.
  --members N  default 3
  --kills N    default 20
  --help
`;

type Sample = [lockMs: number, resolverMs: number];

export async function runCrash(args: readonly string[], record?: Recorder): Promise<number> {
  const text = { type: "string" } as const;
  const {
    members = "3",
    kills = "20",
    help,
  } = parseFlags(args, { members: text, kills: text, help: { type: "boolean" } });
  if (help) {
    process.stdout.write(crashUsage);
    return 0;
  }
  const [size, count] = [numberOf("members", members, 1), numberOf("kills", kills, 1)];
  using scratch = scopedTempDir();
  const workDir = scratch.path;
  await using cluster = await Cluster.plan(
    { target: quorateTarget(), mode: "plain", workDir, driverProgram: "" },
    size,
  );
  await Promise.all(cluster.members.map((member) => member.start()));
  const endpoints = cluster.members.map(({ endpoint }) => endpoint);
  await using client = await connect({ endpoints });
  const samples: Sample[] = [];
  while (samples.length < count) samples.push(await measure(client, endpoints, `crash-${samples.length}`));
  for (const [lockMs, resolverMs] of samples)
    record?.({ mode: "plain", row: "crash", server: "quorate" }, { lockMs, resolverMs });
  const rows = ["the next holder has the lock", "the instance is removed"].map((title, i) => {
    const times = samples.map((sample) => sample[i]!);
    return [title, median(times).toFixed(0), Math.max(...times).toFixed(0)];
  });
  const columns = [
    { title: "Milliseconds from SIGKILL", align: "left" },
    { title: "median" },
    { title: "max" },
  ] as const;
  process.stdout.write(`${describeMachine(workDir)}\n\n${formatTable(columns, rows)}\n`);
  return 0;
}

async function measure(client: Client, endpoints: readonly string[], name: string): Promise<Sample> {
  const program = `import { connect, Mutex, Registry } from "${new URL("../../../recipes/everything.ts", import.meta.url)}";
    const client = await connect({ endpoints: ${JSON.stringify(endpoints)} });
    const session = { revokeOnDisconnect: true };
    await new Registry(client, { session }).register({ service: "${name}", address: "killed:80" });
    await new Mutex(client, "${name}", { session }).acquire();
    client.ref();
    console.log("ready");`;
  const child = launchNode(["--input-type=module", "-e", program]);
  try {
    await child.waitForOutput("ready");
    const registry = new Registry(client);
    // A resolver may keep its last list instead of an empty one.
    await using _other = await registry.register({ service: name, address: "running:80" });
    await using resolver = await registry.resolve(name);
    const startMs = performance.now();
    const elapsedMs = (): number => performance.now() - startMs;
    const times = [new Mutex(client, name).runExclusive(elapsedMs), once(resolver, "change").then(elapsedMs)] as const;
    await child.kill();
    return await Promise.all(times);
  } finally {
    await child.kill();
  }
}
