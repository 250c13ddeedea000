#!/usr/bin/env bash
# grpc-js-xds: calls to xds:///shop/billing and xds:///billing:admin fail, although the xDS server resolves both names.
#
# Package:   @grpc/grpc-js-xds 1.14.1 and @grpc/grpc-js 1.14.7 (npm), Node 20.20.2
# Behaviour: the target's path becomes the authority without percent-encoding. With a slash, the backend resets the stream because of
#            the :authority header. With a colon that no number follows, the client cannot build the URL of its connection, and the
#            channel option grpc.default_authority does not help. grpc-go 1.85.0, grpcio 1.86.1 and grpc-java 1.85.1 can call both.
# Expected:  OK for every target.
# Seen:      billing: OK; with grpc.default_authority: OK
#            shop/billing: INTERNAL; with grpc.default_authority: OK
#            billing:admin: UNAVAILABLE (Invalid URL); with grpc.default_authority: UNAVAILABLE (Invalid URL)
# Remedy:    set grpc.default_authority for a name with a slash, and avoid colons.
#
# Ends with status 0 while this is so, with 1 once grpc-js-xds does something else.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
npm install --silent --no-audit --no-fund --prefix . @grpc/grpc-js@1.14.7 @grpc/grpc-js-xds@1.14.1 @grpc/proto-loader@0.8.0
cat >main.mjs <<'JS'
import { promisify } from "node:util";
import grpc from "@grpc/grpc-js";
import xds from "@grpc/grpc-js-xds";
import { loadSync } from "@grpc/proto-loader";

const includeDirs = ["envoy-api", "xds", "googleapis", "protoc-gen-validate"].map((dir) => `node_modules/@grpc/grpc-js-xds/deps/${dir}`);
const files = [
  "service/discovery/v3/ads",
  "config/listener/v3/listener",
  "config/cluster/v3/cluster",
  "config/endpoint/v3/endpoint",
  "extensions/filters/network/http_connection_manager/v3/http_connection_manager",
  "extensions/filters/http/router/v3/router",
].map((file) => `envoy/${file}.proto`);
const definitions = loadSync(files, { includeDirs, keepCase: true, defaults: true });
const typed = (type, fields) => ({ "@type": `type.googleapis.com/envoy.extensions.filters.${type}`, ...fields });
const resources = {
  Listener: (name) => ({
    name,
    api_listener: {
      api_listener: typed("network.http_connection_manager.v3.HttpConnectionManager", {
        route_config: { virtual_hosts: [{ domains: ["*"], routes: [{ match: { prefix: "" }, route: { cluster: "demo" } }] }] },
        http_filters: [{ name: "router", typed_config: typed("http.router.v3.Router") }],
      }),
    },
  }),
  Cluster: (name) => ({ name, type: "EDS", eds_cluster_config: { eds_config: { ads: {} } } }),
  ClusterLoadAssignment: (cluster_name) => {
    const endpoint = { address: { socket_address: { address: "127.0.0.1", port_value: port } } };
    return { cluster_name, endpoints: [{ locality: {}, load_balancing_weight: { value: 1 }, lb_endpoints: [{ endpoint }] }] };
  },
};

// One server is both the xDS server and the backend.
const raw = (bytes) => bytes;
const server = new grpc.Server();
server.register("/demo.Demo/Get", (call, done) => done(null, call.request), raw, raw, "unary");
server.addService(definitions["envoy.service.discovery.v3.AggregatedDiscoveryService"], {
  StreamAggregatedResources(call) {
    const sent = new Map();
    call.on("data", ({ type_url, resource_names }) => {
      if (sent.get(type_url) === String(resource_names)) return;
      sent.set(type_url, String(resource_names));
      const create = resources[type_url.split(".").at(-1)];
      call.write({ type_url, version_info: "1", nonce: "1", resources: resource_names.map((name) => ({ "@type": type_url, ...create(name) })) });
    });
  },
});
const port = await promisify(server.bindAsync.bind(server))("127.0.0.1:0", grpc.ServerCredentials.createInsecure());
process.env.GRPC_XDS_BOOTSTRAP_CONFIG = JSON.stringify({
  xds_servers: [{ server_uri: `127.0.0.1:${port}`, channel_creds: [{ type: "insecure" }], server_features: ["xds_v3"] }],
  node: { id: "demo", locality: {} },
});
xds.register();
const call = (name, options) =>
  new Promise((resolve) => {
    const client = new grpc.Client(`xds:///${name}`, grpc.credentials.createInsecure(), options);
    client.makeUnaryRequest("/demo.Demo/Get", raw, raw, Buffer.alloc(0), { deadline: Date.now() + 20_000 }, (error) =>
      resolve(grpc.status[error?.code ?? 0] + (error?.details.includes("Invalid URL") ? " (Invalid URL)" : "")),
    );
  });
for (const name of ["billing", "shop/billing", "billing:admin"]) {
  console.log(`${name}: ${await call(name)}; with grpc.default_authority: ${await call(name, { "grpc.default_authority": "demo" })}`);
}
process.exit();
JS
node main.mjs | tee output
diff - output <<'TEXT'
billing: OK; with grpc.default_authority: OK
shop/billing: INTERNAL; with grpc.default_authority: OK
billing:admin: UNAVAILABLE (Invalid URL); with grpc.default_authority: UNAVAILABLE (Invalid URL)
TEXT
