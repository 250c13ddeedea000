// `registry xds-bootstrap`: prints the file that points a gRPC client or Envoy at the xDS server.
import { isIP } from "node:net";
import { resolve } from "node:path";
import { isWildcard } from "../../../lib/net/own-address.ts";
import { canonicalDomain, isDomainName } from "../../discovery/dns/records.ts";
import { type BootstrapOptions, envoyBootstrap, grpcBootstrap } from "../../discovery/xds/bootstrap.ts";
import type { Command } from "../client/command.ts";
import { badArguments } from "../client/command-error.ts";
import type { FlagValues } from "../client/flag-values.ts";
import { parseAddressFlag } from "../client/host-port.ts";
import { flag } from "../flag.ts";

export const bootstrapCommand: Command = {
  name: "registry xds-bootstrap",
  summary: "Prints the xDS bootstrap file of a gRPC client or of Envoy",
  details: "Example: quorate registry xds-bootstrap --for grpc > xds.json; GRPC_XDS_BOOTSTRAP=xds.json ./client",
  isStandalone: true,
  flags: [
    flag.string("for", "The client: grpc or envoy"),
    flag.string("xds-addr", "Address at which the client reaches the xDS server", "127.0.0.1:8502"),
    flag.string("xds-cacert", "Path of the xDS server's CA certificate on the client's host; enables TLS"),
    flag.list("zone", "Comma-separated zones whose instances the client prefers, in that order"),
    flag.boolean("outlier-detection", "Eject instances whose calls fail; gRPC counts every status other than OK"),
    flag.string("listen-addr", "With --for envoy: IP address and port to accept HTTP requests on", "127.0.0.1:10000"),
    flag.string("domain", "With --for envoy: route the host SERVICE.DOMAIN to each service", "localhost"),
  ],
  async run(context) {
    context.expectAtMost(0, "registry xds-bootstrap takes no arguments");
    await context.out.write(`${JSON.stringify(bootstrapOf(context.flags), undefined, 2)}\n`);
  },
};

function bootstrapOf(flags: FlagValues): object {
  const client = flags.string("for");
  if (client !== "grpc" && client !== "envoy") {
    throw badArguments(`invalid --for: expected grpc or envoy, got "${client}"`);
  }
  const server = parseAddressFlag(flags.string("xds-addr"), "--xds-addr");
  if (isWildcard(server.host) || server.port === 0) {
    throw badArguments(`invalid --xds-addr: expected an address to connect to, got ${flags.string("xds-addr")}`);
  }
  const options: BootstrapOptions = {
    server,
    caFile: flags.string("xds-cacert") === "" ? undefined : resolve(flags.string("xds-cacert")),
    zones: flags.list("zone"),
    hasOutlierDetection: flags.boolean("outlier-detection"),
  };
  if (client === "grpc") {
    if (flags.isSet("listen-addr") || flags.isSet("domain")) {
      throw badArguments("--listen-addr and --domain require --for envoy");
    }
    return grpcBootstrap(options);
  }
  // Envoy cannot listen on `::` if its host has no IPv6.
  const listener = parseAddressFlag(flags.string("listen-addr").replace(/^:/, "0.0.0.0:"), "--listen-addr");
  if (isIP(listener.host) === 0) {
    throw badArguments(`invalid --listen-addr: expected an IP address, such as 0.0.0.0:10000, got ${listener.host}`);
  }
  const domain = canonicalDomain(flags.string("domain"));
  if (!isDomainName(domain) || !/^[\w.-]+$/.test(domain)) {
    throw badArguments(`invalid --domain: expected a domain name such as example.com, got "${domain}"`);
  }
  return envoyBootstrap({ ...options, listener, domain });
}
