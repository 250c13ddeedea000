// Checks "Restarting other clients" in docs/operations/backup.md: after a restore and after `--force-new-cluster`, with
// default settings, these clients do not recover by themselves, and a restart is enough.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { Registry } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import { freePorts } from "../../support/free-ports.ts";
import { planMembers } from "../../support/members.ts";
import { quorateProgram } from "../../support/paths.ts";
import { mustRun } from "../../support/process.ts";
import { createMember } from "../../support/server-under-test.ts";
import { scopedTempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { startBackground } from "./background-program.ts";
import { startDiscoveryProcess, tryGet, waitWhileRunning } from "./discovery-process.ts";
import { buildResolverExample, listOnly } from "./go-resolver.ts";
import { startHealthServer } from "./health-server.ts";
import { type Outcome, outcomeOf, type Run } from "./outcomes.ts";
import { buildGo, firstMissing } from "./prepare.ts";
import { nodeClient, type XdsClient } from "./xds/clients.ts";

type Procedure = "restore" | "force-new-cluster";

interface Programs {
  readonly resolver: string;
  readonly frameworks: string;
}

export const recovery = {
  name: "recovery",
  implementation: "Go's resolver, go-kit and Kratos, after a restore and --force-new-cluster",
  missing: () => firstMissing("go"),
  async run(): Promise<readonly Run[]> {
    const programs = { resolver: buildResolverExample("example"), frameworks: buildGo("go-frameworks") };
    using dir = scopedTempDir();
    const run = async (title: Procedure) => ({
      title,
      outcomes: await recover(title, programs, join(dir.path, title)),
    });
    return await Promise.all([run("restore"), run("force-new-cluster")]);
  },
};

function startClients({ resolver, frameworks }: Programs, endpoint: string, consulUrl: string) {
  const env = { ENDPOINT: endpoint, CONSUL_HTTP_ADDR: consulUrl };
  const clients = {
    resolver: startBackground({ program: resolver, args: [], env }),
    goKit: startBackground({ program: frameworks, args: ["go-kit", endpoint, "kit/own", "kit/watched/"] }),
    kratos: startBackground({ program: frameworks, args: ["kratos-serve", "greeter", "127.0.0.1", "http"], env }),
  };
  const stop = async () => void (await Promise.all(Object.values(clients).map((client) => client.stop())));
  return { ...clients, [Symbol.asyncDispose]: stop };
}

async function startXdsClient(xdsFlag: string, bootstrapFile: string): Promise<XdsClient> {
  const args = [quorateProgram, "registry", "xds-bootstrap", "--for=grpc", xdsFlag];
  writeFileSync(bootstrapFile, (await mustRun(process.execPath, args)).stdout);
  return nodeClient.start(bootstrapFile, 0);
}

/** An instance responds with UNIMPLEMENTED, because it lacks the method that this client calls. */
function waitForInstance(xds: XdsClient): Promise<void> {
  const isReached = async () => (await xds.call("billing")).outcome === "UNIMPLEMENTED";
  return waitFor("the xDS client reaches an instance", isReached, 180_000, 200);
}

async function recover(procedure: Procedure, programs: Programs, dir: string): Promise<readonly Outcome[]> {
  const [spec] = await planMembers(dir, 1);
  // A recovered member first waits for the old sessions to expire.
  const options = { startTimeoutMs: 180_000 };
  await using member = createMember(spec, options);
  await using forced = createMember(spec, { ...options, args: ["--force-new-cluster"] });
  await member.start();
  await using client = await connect(member.endpoint);
  const xdsFlag = `--xds-addr=127.0.0.1:${(await freePorts(1))[0]}`;
  await using discovery = await startDiscoveryProcess(
    [member],
    ["--consul-register", "--check-allow=127.0.0.1:*", xdsFlag],
  );
  await using xds = await startXdsClient(xdsFlag, join(dir, "xds.json"));
  await using first = await startHealthServer();
  await using second = await startHealthServer();
  await listOnly(client, first);
  await client.kv.put("kit/watched/only", "first");
  const snapshot = join(dir, "backup.db");
  const isKitRegistered = async () => (await client.kv.count({ prefix: "kit/own" })) === 1;
  const kratosCount = async () => {
    await using greeter = await new Registry(client).resolve("greeter");
    return greeter.endpoints.length;
  };
  await mustRun(process.execPath, [quorateProgram, "snapshot", "save", snapshot, `--endpoints=${member.endpoint}`]);

  await using old = startClients(programs, member.endpoint, discovery.url);
  await waitWhileRunning(old.resolver, "the resolver calls", () => first.calls > 0);
  await waitWhileRunning(
    old.goKit,
    "go-kit is ready",
    async () => old.goKit.output.includes("[first]") && isKitRegistered(),
  );
  await waitWhileRunning(old.kratos, "Kratos is registered", async () => (await kratosCount()) === 1);
  await waitForInstance(xds);
  if (procedure === "restore") await member.restore(snapshot);
  else await member.kill().then(() => forced.start());
  await waitFor(
    "the SDK follows the recovery",
    () =>
      listOnly(client, second).then(
        () => true,
        () => false,
      ),
    60_000,
  );
  await client.kv.put("kit/watched/only", "second");

  const outcomes = [
    await outcomeOf("Go's resolver freezes, despite its timer", async () => {
      await waitWhileRunning(old.resolver, "the watch fails", () =>
        /watch failed.*compacted/.test(old.resolver.output),
      );
      // A minute of calls, in which go-kit, which logs nothing, also has time to reconnect.
      const total = first.calls + 60;
      await waitWhileRunning(old.resolver, "the old instance is called", () => first.calls >= total);
      assert.equal(second.calls, 0);
    }),
    await outcomeOf("go-kit's instancer freezes", async () => assert.doesNotMatch(old.goKit.output, /\[second\]/)),
    await outcomeOf("go-kit's registration is lost", async () => assert.equal(await isKitRegistered(), false)),
    await outcomeOf("Kratos's Consul registration is lost, unless the recovered data has it", async () =>
      assert.equal(await kratosCount(), procedure === "restore" ? 0 : 1),
    ),
    await outcomeOf("readers of the Consul API and xDS need no restart", async () => {
      const listed = await tryGet(`${discovery.url}/v1/health/service/billing?passing`);
      assert.match(listed ?? "", new RegExp(`"Port":${second.port}\\b`));
      await first[Symbol.asyncDispose]();
      await waitForInstance(xds);
    }),
  ];
  await old[Symbol.asyncDispose]();
  await waitWhileRunning(discovery.program, "Kratos has deregistered", async () => (await kratosCount()) === 0);
  await using fresh = startClients(programs, member.endpoint, discovery.url);
  return [
    ...outcomes,
    await outcomeOf("restarted, Go's resolver calls the new instance", () =>
      waitWhileRunning(fresh.resolver, "it calls", () => second.calls > 0),
    ),
    await outcomeOf("restarted, go-kit is registered and has the new instance", () =>
      waitWhileRunning(fresh.goKit, "it is", async () => fresh.goKit.output.includes("[second]") && isKitRegistered()),
    ),
    await outcomeOf("restarted, Kratos is registered", () =>
      waitWhileRunning(fresh.kratos, "it is", async () => (await kratosCount()) === 1),
    ),
  ];
}
