// `console`: runs the web console (tools/console).

import { X509Certificate } from "node:crypto";
import { hostname } from "node:os";
import { parseHost } from "../../../lib/net/foreign-requests.ts";
import { isLoopbackHost } from "../../../lib/net/loopback.ts";
import type { KeyPairSource } from "../../../lib/net/system-https.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { productVersion } from "../../../server/version.ts";
import { readSites } from "../client/allowed-sites.ts";
import type { Command } from "../client/command.ts";
import { badArguments } from "../client/command-error.ts";
import { connectTo, findEndpoints, readClientOptions, reloadingTls } from "../client/connect.ts";
import type { CommandContext } from "../client/context.ts";
import { parseAddressFlag } from "../client/host-port.ts";
import { runService } from "../client/service.ts";
import { readListenerTls } from "../credentials/listener-tls.ts";
import { flag } from "../flag.ts";
import { consoleFlags } from "../sidecar-flags.ts";

export const commands: readonly Command[] = [
  {
    name: "console",
    summary: "Runs the web console",
    details:
      "Also works with etcd. If authentication is enabled, users log in and see only the keys that they can read. " +
      "On an address other than loopback it serves HTTPS, by default with a self-signed certificate.",
    flags: [
      consoleFlags.addr,
      consoleFlags.write,
      flag.list(
        "allowed-hosts",
        "Comma-separated hostnames accepted in the Host header, besides IP addresses and localhost",
      ),
      consoleFlags.certFile,
      consoleFlags.keyFile,
      consoleFlags.plaintext,
      flag.duration("session-idle-timeout", "Idle time after which a user is logged out", "30m"),
    ],
    run,
  },
];

async function run(context: CommandContext): Promise<void> {
  context.expectAtMost(0, "console takes no arguments");
  const { flags } = context;
  if (flags.string("user") !== "" || flags.string("auth-jwt-token") !== "") {
    throw badArguments("console does not accept --user or --auth-jwt-token: users log in from the browser");
  }
  const { host, port } = parseAddressFlag(flags.string("addr"), "--addr");
  const hostNames = readSites(flags, "allowed-hosts", parseHost);
  const tls = await chooseCertificate(context, host, hostNames);
  const endpoints = await findEndpoints(flags);
  const options = await readClientOptions(context);
  const { ConsoleServer } = await import("../../console/console-server.ts");
  await runService(context, async (logger) => {
    const server = await ConsoleServer.start({
      // The console may start before the cluster, and keeps working if the cluster is restored or replaced.
      connect: (identity) =>
        connectTo(endpoints, flags, {
          ...options,
          ...identity,
          lazy: true,
          storeReplacedPolicy: "follow",
        }),
      clusterTls: reloadingTls(flags, "", options.tls),
      host,
      port,
      tls,
      hostNames,
      namespace: context.namespace,
      servicePrefix: context.flags.isSet("service-prefix") ? context.flags.string("service-prefix") : undefined,
      canWrite: flags.boolean("write"),
      version: productVersion,
      clock: systemClock,
      logger,
      sessionIdleTimeoutMs: flags.durationMs("session-idle-timeout"),
    });
    await context.out.write(`Console listening on ${server.url}\n`);
    await context.out.flush();
    return server;
  });
}

/** Users send passwords to the console, so it serves plain HTTP only on loopback or on request. */
async function chooseCertificate(
  context: CommandContext,
  host: string,
  hostNames: readonly string[],
): Promise<KeyPairSource | undefined> {
  const [given, isPlaintext] = [readListenerTls(context), context.flags.boolean("plaintext")];
  if (given !== undefined && isPlaintext) throw badArguments("--cert-file and --plaintext are mutually exclusive");
  if (given !== undefined || isLoopbackHost(host)) return given;
  if (isPlaintext) {
    context.warn(`The console serves plain HTTP on ${host}: passwords and data are readable on the network.`);
    return undefined;
  }
  const { createSelfSigned } = await import("../../../server/transport/tls/self-signed.ts");
  const hosts = [hostname(), "localhost", ...hostNames.filter((name) => name !== "*")];
  const { certificatePem: cert, keyPem: key } = await createSelfSigned({ hosts, validYears: 2, nowMs: Date.now() });
  context.warn(
    "The console uses a new self-signed certificate. Before you accept it in the browser, compare its SHA-256 " +
      `fingerprint: ${new X509Certificate(cert).fingerprint256}`,
  );
  const pair = { cert, key };
  return () => pair;
}
