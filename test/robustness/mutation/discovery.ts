// Mutants of the xDS server and the Consul API.
import type { Mutant } from "./mutant.ts";

export const discoveryMutants: readonly Mutant[] = [
  {
    name: "discovery/xds-serves-without-access",
    description: "A server that cannot read the registry sends empty lists, which fail all calls.",
    file: "tools/discovery/xds/xds-server.ts",
    line: "this.#endStreams(this.#notReady());",
    broken: "",
  },
  {
    name: "discovery/xds-stale-server-rolls-back",
    description: "A stale server replaces the newer list of a client with its own.",
    file: "tools/discovery/xds/ads-stream.ts",
    line: "this.#checkVersion(request);",
    broken: "",
  },
  {
    name: "discovery/consul-field-overflows",
    description: "ModifyIndex exceeds a signed 32-bit integer on an old store, so Micronaut cannot start.",
    file: "tools/discovery/http/consul/indexes.ts",
    line: "const period = fieldLimit - indexFactor;",
    broken: "const period = fieldLimit;",
  },
  {
    name: "discovery/consul-index-misses-deletion",
    description: "Only the checksum of an index detects deletions, so a blocking query misses some.",
    file: "tools/discovery/http/consul/kv-range.ts",
    line: "return ((await this.#countAt(revision)) ?? snapshot.count) === snapshot.count;",
    broken: "return true;",
  },
];
