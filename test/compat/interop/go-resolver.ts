// etcd's gRPC resolver for Go and the registry must find each other's instances under the default service prefix.
// The guide's example must survive a client's compaction, which freezes the resolver alone. An automatic one must not.
import assert from "node:assert/strict";
import { cpSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Registry } from "../../../recipes/index.ts";
import { type Client, connect } from "../../../sdk/index.ts";
import { blockWith } from "../../e2e/guide/js-examples.ts";
import { freePorts } from "../../support/free-ports.ts";
import { startMisconfigured } from "../../support/misconfigured-instance.ts";
import { untilCompacted } from "../../support/resume-watch.ts";
import { quorateTarget, type ServerUnderTest } from "../../support/server-under-test.ts";
import { startBackground } from "./background-program.ts";
import { endpointsOf, waitWhileRunning } from "./discovery-process.ts";
import { type HealthServer, startHealthServer } from "./health-server.ts";
import { type Outcome, outcomeOf } from "./outcomes.ts";
import { buildGo, cacheFolder, run, sources } from "./prepare.ts";

const target = "etcd:///services/billing";

const requestProgress = "client.RequestProgress(context.Background())";

/** Builds the resolver example of docs/guide/grpc.md. It takes its endpoint from `ENDPOINT`, and `request` replaces its request. */
export function buildResolverExample(name: string, request = requestProgress): string {
  const directory = cacheFolder(`go-resolver-${name}`);
  const code = blockWith("grpc.md", requestProgress)
    .replace(requestProgress, request)
    .replace('"127.0.0.1:2379"', 'os.Getenv("ENDPOINT")')
    .replace('"log"', '"log"\n"os"');
  writeFileSync(join(directory, "main.go"), code);
  for (const file of ["go.mod", "go.sum"]) cpSync(join(sources, "go", file), join(directory, file));
  run("go", ["build", "-o", "example", "."], directory);
  return join(directory, "example");
}

export function prepareGoResolver() {
  const program = buildGo("go/resolver");
  const example = buildResolverExample("example");
  const withoutTimer = buildResolverExample("no-timer", "error(nil)");
  const withMetadata = buildResolverExample(
    "metadata",
    "client.RequestProgress(clientv3.WithRequireLeader(context.Background()))",
  );
  return async (members: readonly ServerUnderTest[]): Promise<readonly Outcome[]> => [
    ...(await tryGoResolver(program, members)),
    await outcomeOf("the guide's example follows a quiet service after a compaction and a restart", () =>
      moveQuietService(example, members[0]!, "follows"),
    ),
    await outcomeOf("without its timer, it follows after an automatic compaction", async () => {
      await using member = await quorateTarget().start({ args: ["--history-retention=10s"] });
      await moveQuietService(withoutTimer, member, "follows", "member");
    }),
    await outcomeOf("without its timer, it freezes", () => moveQuietService(withoutTimer, members[0]!, "freezes")),
    await outcomeOf("with WithRequireLeader, it freezes", () => moveQuietService(withMetadata, members[0]!, "freezes")),
  ];
}

/** Compacts the history of an unchanged service, restarts the caller's member, and then replaces the service's instance. */
async function moveQuietService(
  program: string,
  member: ServerUnderTest,
  expected: "follows" | "freezes",
  compactor: "client" | "member" = "client",
): Promise<void> {
  await using client = await connect(member.endpoint);
  await using first = await startHealthServer();
  await using second = await startHealthServer();
  await client.kv.delete({ prefix: "services/billing/" });
  await listOnly(client, first);
  await using go = startBackground({ program, args: [], env: { ENDPOINT: member.endpoint } });
  const waitForCalls = (server: HealthServer, count: number): Promise<void> => {
    const total = server.calls + count;
    return waitWhileRunning(go, "the instance is called", () => server.calls >= total);
  };
  await waitForCalls(first, 1);
  // The resolver must skip the report when it arrives through the watch, and also its deletion.
  await (await startMisconfigured("billing", { endpoints: member.endpoint })).close();
  await client.kv.put("unrelated", "1");
  const { revision } = await client.kv.put("unrelated", "2");
  // The example calls once a second, so its timer fires twice meanwhile.
  await waitForCalls(first, 22);
  if (compactor === "client") await client.kv.compact(revision);
  else await untilCompacted(member.endpoint, revision - 1n);
  await member.restart();
  await listOnly(client, second);
  if (expected === "follows") return await waitForCalls(second, 1);
  await waitWhileRunning(go, "the watch fails", () => /watch failed.*compacted/.test(go.output));
  await waitForCalls(first, 3);
  assert.equal(second.calls, 0);
}

/** Makes `server` the only instance of `billing`. The key has no lease, so that nothing else changes the service. */
export async function listOnly(client: Client, { port }: HealthServer): Promise<void> {
  await client.kv.put("services/billing/only", JSON.stringify({ Op: 0, Addr: `127.0.0.1:${port}`, Metadata: null }));
}

async function tryGoResolver(program: string, members: readonly ServerUnderTest[]): Promise<readonly Outcome[]> {
  const hosts = endpointsOf(members).map((endpoint) => new URL(endpoint).host);
  const [port] = await freePorts(1);
  const address = `127.0.0.1:${port}`;
  await using client = await connect(endpointsOf(members));
  const registry = new Registry(client);
  await using _billing = await registry.register({ service: "billing", address });
  await using _report = await startMisconfigured("billing", { endpoints: endpointsOf(members) });
  await using ledger = await registry.resolve("ledger");
  await using go = startBackground({ program, args: [hosts.join(), address, target] });
  return [
    await outcomeOf(`Go calls ${target}`, () =>
      waitWhileRunning(go, "the call succeeds", () => go.output.includes(`${target} is SERVING`)),
    ),
    await outcomeOf("the registry resolves services/ledger", () =>
      waitWhileRunning(go, "it is resolved", () => ledger.endpoints[0]?.address === address),
    ),
  ];
}
