// The xDS clients under test, and how to build each.
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import type { ServerUnderTest } from "../../../support/server-under-test.ts";
import { type Outcome, outcomeOf } from "../outcomes.ts";
import { buildGo, cacheFolder, pythonWith, run, sources } from "../prepare.ts";
import { casesWith } from "./cases.ts";
import { envoyClient, grpcClient, type Implementation, javaClient, nodeClient } from "./clients.ts";
import { envoyCases } from "./envoy-cases.ts";
import { type Case, Fixture } from "./fixture.ts";
import { envoyExample, goExample, pythonExample } from "./guide.ts";

/** Longer than the 15 s after which a client treats a resource that it has not received as missing. */
const outageMs = 20_000;

const suiteOf =
  (implementation: Implementation, example?: Case, ownCases: Readonly<Record<string, Case>> = {}) =>
  async (members: readonly ServerUnderTest[]): Promise<readonly Outcome[]> => {
    await using fixture = new Fixture(implementation, members);
    await fixture.start();
    const cases = { ...(example && { "the guide's example": example }), ...ownCases, ...casesWith(outageMs) };
    const selection = new RegExp(process.env["XDS_CASES"] ?? "");
    const outcomes: Outcome[] = [];
    for (const [title, work] of Object.entries(cases).filter(([title]) => selection.test(title))) {
      let figure: unknown;
      const outcome = await outcomeOf(title, async () => (figure = await fixture.scoped(work)));
      console.log(`  ${title}: ${outcome.fault ?? figure ?? "ok"}`);
      outcomes.push(outcome);
    }
    return outcomes;
  };

export const prepareXdsNode = () => suiteOf(nodeClient);

export const prepareXdsGo = () =>
  suiteOf({ ...grpcClient({ program: buildGo("xds-go"), args: [] }), resolvesWith: "dnsServer" }, goExample);

export function prepareXdsPython() {
  const program = pythonWith("xds-python");
  return suiteOf(grpcClient({ program, args: [join(sources, "xds-python", "main.py")] }), pythonExample(program));
}

export function prepareXdsJava() {
  const directory = cacheFolder("xds-java");
  run("mvn", ["--quiet", "--batch-mode", `-Dbuild.folder=${directory}`, "package"], join(sources, "xds-java"));
  return suiteOf(javaClient(`${join(directory, "interop.jar")}:${join(directory, "lib")}/*`));
}

export function prepareXdsEnvoy() {
  const program = join(dirname(pythonWith("xds-envoy")), "envoy");
  const directory = cacheFolder("xds-envoy");
  run("npm", ["install", "--prefix", directory, "--no-audit", "socket.io@4.8.4", "socket.io-client@4.8.4"], directory);
  return suiteOf(envoyClient(program), envoyExample(program), envoyCases(createRequire(join(directory, "index.js"))));
}
