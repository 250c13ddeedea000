// Mutants of the xDS server.
import type { Mutant } from "./mutant.ts";

export const discoveryMutants: readonly Mutant[] = [
  {
    name: "discovery/xds-serves-without-access",
    description: "A server that cannot read the registry sends empty lists, which fail all calls.",
    file: "server/tools/discovery/xds/xds-server.ts",
    line: "this.#endStreams(this.#notReady());",
    broken: "",
  },
  {
    name: "discovery/xds-stale-server-rolls-back",
    description: "A stale server replaces the newer list of a client with its own.",
    file: "server/tools/discovery/xds/ads-stream.ts",
    line: "this.#checkVersion(request);",
    broken: "",
  },
];
