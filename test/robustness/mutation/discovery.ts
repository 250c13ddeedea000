// Mutants of the xDS server.
import type { Mutant } from "./mutant.ts";

export const discoveryMutants: readonly Mutant[] = [
  {
    name: "discovery/xds-serves-without-access",
    description: "A server that cannot read the registry sends empty lists, which fail all calls.",
    file: "server/tools/discovery/xds/xds-server.ts",
    line: "if (!view.isReady) throw this.#notReady();",
    broken: "",
  },
];
