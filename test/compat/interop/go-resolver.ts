// etcd's gRPC resolver for Go and the registry must find each other's instances under the default service prefix.
import { Registry } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import { freePorts } from "../../support/free-ports.ts";
import type { ServerUnderTest } from "../../support/server-under-test.ts";
import { startBackground } from "./background-program.ts";
import { endpointsOf, waitWhileRunning } from "./discovery-process.ts";
import { type Outcome, outcomeOf } from "./outcomes.ts";

const target = "etcd:///services/billing";

export async function tryGoResolver(program: string, members: readonly ServerUnderTest[]): Promise<readonly Outcome[]> {
  const hosts = endpointsOf(members).map((endpoint) => new URL(endpoint).host);
  const [port] = await freePorts(1);
  const address = `127.0.0.1:${port}`;
  await using client = await connect(endpointsOf(members));
  const registry = new Registry(client);
  await using _billing = await registry.register({ service: "billing", address });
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
