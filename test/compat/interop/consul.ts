// Verifies that the recorded responses, with which the tests compare the Consul API, are those of a real Consul.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { connect } from "../../../sdk/index.ts";
import { freePorts } from "../../support/free-ports.ts";
import { startMisconfigured } from "../../support/misconfigured-instance.ts";
import { repositoryRoot } from "../../support/paths.ts";
import type { ServerUnderTest } from "../../support/server-under-test.ts";
import { readShapes, recordedShapes } from "../../tools/discovery/consul-shapes.ts";
import { ask } from "../../tools/discovery/http-support.ts";
import { startBackground } from "./background-program.ts";
import { endpointsOf, startDiscoveryProcess, tryGet, waitWhileRunning } from "./discovery-process.ts";
import { type Outcome, outcomeOf } from "./outcomes.ts";

export function prepareConsul(): (members: readonly ServerUnderTest[]) => Promise<readonly Outcome[]> {
  const directory = execFileSync(join(repositoryRoot, "scripts/get-program"), ["consul"], { encoding: "utf8" }).trim();
  return async (members) => {
    const [http, server, serf] = await freePorts(3);
    const ports = [`-http-port=${http}`, `-server-port=${server}`, `-serf-lan-port=${serf}`];
    const disabled = ["-dns-port=-1", "-grpc-port=-1", "-serf-wan-port=-1", "-hcl=disable_update_check=true"];
    const args = ["agent", "-dev", "-bind=127.0.0.1", "-node=127.0.0.1", ...ports, ...disabled];
    await using consul = startBackground({ program: join(directory, "consul"), args });
    const url = `http://127.0.0.1:${http}`;
    await waitWhileRunning(consul, "Consul has registered itself", async () => {
      return (await tryGet(`${url}/v1/catalog/nodes`))?.includes("lan_ipv4") === true;
    });
    await ask(`${url}/v1/kv/config/color`, { method: "PUT", body: "blue" });
    const shapes = await readShapes(url);
    await using client = await connect({ endpoints: endpointsOf(members) });
    await client.kv.put("config/color", "blue");
    await using _report = await startMisconfigured("web", { endpoints: endpointsOf(members) });
    const flags = ["--consul-register", "--check-allow=none", "--consul-kv-prefix=config/"];
    await using discovery = await startDiscoveryProcess(members, flags);
    return [
      await outcomeOf("the recorded fields are Consul's", async () => assert.deepEqual(recordedShapes(), shapes)),
      await outcomeOf("every endpoint has Consul's fields", async () => {
        assert.deepEqual(await readShapes(discovery.url), shapes);
      }),
    ];
  };
}
