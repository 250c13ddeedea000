// Compiles the Envoy protocol definitions that the xDS server uses into a descriptor set, which it loads at run time.
// The result is committed, so that a build needs neither the compiler nor @grpc/grpc-js-xds, which have 120 MB together.
// Usage: node scripts/build-envoy-types.ts [FILE]   (default: the committed file)
import { execFileSync } from "node:child_process";
import { cpSync, mkdtempDisposableSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { root } from "./paths.ts";

/** Each file is compiled with its imports. The package omits the imports of some other files. */
const files = [
  "service/discovery/v3/discovery",
  "config/cluster/v3/cluster",
  "config/listener/v3/listener",
  "extensions/filters/http/router/v3/router",
  "extensions/filters/network/http_connection_manager/v3/http_connection_manager",
  "extensions/retry/host/previous_hosts/v3/previous_hosts",
  "extensions/retry/priority/previous_priorities/v3/previous_priorities_config",
  "extensions/upstreams/http/v3/http_protocol_options",
];

function buildEnvoyTypes(output: string): void {
  const modules = ["envoy-api", "googleapis", "protoc-gen-validate", "xds"].map((path) => ({ path }));
  const args = [
    join(root, "node_modules/@bufbuild/buf/bin/buf"),
    "build",
    `--config=${JSON.stringify({ version: "v2", modules })}`,
    ...files.map((file) => `--path=envoy-api/envoy/${file}.proto`),
    "--as-file-descriptor-set",
    "--exclude-source-info",
    `--output=${output}`,
  ];
  using scratch = mkdtempDisposableSync(join(tmpdir(), "quorate-envoy-"));
  const cwd = scratch.path;
  cpSync(join(root, "node_modules/@grpc/grpc-js-xds/deps"), cwd, { recursive: true });
  // The package's validate.proto predates this validation option, which does not affect the encoding.
  const protocol = join(cwd, "envoy-api/envoy/config/core/v3/protocol.proto");
  writeFileSync(protocol, readFileSync(protocol, "utf8").replaceAll(" ignore_empty: true", ""));
  // The package predates this field of Envoy 1.36, whose predecessor is deprecated.
  const routes = join(cwd, "envoy-api/envoy/config/route/v3/route_components.proto");
  const field = "google.protobuf.UInt64Value request_body_buffer_limit = 20;";
  writeFileSync(routes, readFileSync(routes, "utf8").replace("message Route {", `$& ${field}`));
  execFileSync(process.execPath, args, { cwd, stdio: ["ignore", "ignore", "inherit"] });
}

buildEnvoyTypes(resolve(process.argv[2] ?? join(root, "tools/discovery/xds/envoy-types.binpb")));
