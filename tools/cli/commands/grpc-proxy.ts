// `grpc-proxy start`: runs the gRPC proxy (tools/proxy).

import { X509Certificate } from "node:crypto";
import { mkdirSync } from "node:fs";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { repeat } from "../../../lib/time/timers.ts";
import { listEndpoints } from "../../../sdk/connection/address.ts";
import { readTls as loadTls, type TlsSource } from "../../../sdk/for-recipes.ts";
import { type ClientOptions, connect, type TlsOptions } from "../../../sdk/index.ts";
import { checkTerminated } from "../../../sdk/internal/namespace.ts";
import { certificatesOf } from "../../../server/member/certificates.ts";
import { certificateNames } from "../../../server/transport/tls/certificate.ts";
import { TlsContext } from "../../../server/transport/tls/tls-context.ts";
import { allowedHostsFlag, corsFlag, readAllowedSites } from "../client/allowed-sites.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError } from "../client/command-error.ts";
import { findEndpoints, readTls, reloadingTls } from "../client/connect.ts";
import type { CommandContext } from "../client/context.ts";
import type { FlagValues } from "../client/flag-values.ts";
import { allowUnterminatedFlag } from "../client/global-flags.ts";
import { parseAddressFlag } from "../client/host-port.ts";
import { namespaceOverrideOf } from "../client/namespace-override.ts";
import { toBytes } from "../client/raw-text.ts";
import { runService } from "../client/service.ts";
import { flag } from "../flag.ts";
import { proxyFlags } from "./gateway.ts";

const overheadBytes = 512 * 1024;
const maxStreamsPerConnection = 10_000;
/** Idle time before a keepalive probe when --dial-keepalive-time is 0. */
const probeAfterMsDefault = 1_250;

/** Names and defaults are etcd's, except `--dial-keepalive-timeout`: 20 s on a hung member would outlast a session. */
const grpcProxyFlags = [
  ...proxyFlags,
  flag.string(
    "advertise-client-url",
    "Address returned by MemberList; empty to return the real members",
    "127.0.0.1:23790",
  ),
  flag.string("namespace", "Prefix added to all keys, such as staging/; clients cannot access keys outside it"),
  { ...allowUnterminatedFlag, help: "Accept a namespace that ends in a letter or digit, to reach existing keys" },
  flag.string("resolver-prefix", "Key prefix, within the namespace, under which proxies register themselves"),
  flag.integer("resolver-ttl", "TTL in seconds of the proxy's registration"),
  flag.string("metrics-addr", "Additional URL that serves /metrics and the health endpoints"),
  allowedHostsFlag,
  corsFlag,
  flag.string("cacert", "CA bundle for verifying the members' certificates"),
  flag.string("cert", "Client certificate file for connecting to members; must not have a Common Name"),
  flag.string("key", "Private key file for --cert"),
  flag.boolean("insecure-skip-tls-verify", "Skip verification of the members' certificates (for testing only)"),
  flag.duration(
    "endpoints-auto-sync-interval",
    "Interval for reading fallback endpoints from the member list; 0 to disable",
  ),
  flag.duration("dial-keepalive-time", "Idle time before a keepalive probe to a member; 0 for 1.25s"),
  flag.duration("dial-keepalive-timeout", "Timeout for the response to a keepalive probe", "1.25s"),
  flag.size("max-send-bytes", "Maximum request size in bytes", "1572864"),
  flag.size("max-recv-bytes", "Maximum response size in bytes", "2147483647"),
  flag.string("cert-file", "Server certificate file for client connections"),
  flag.string("key-file", "Private key file for --cert-file"),
  flag.string("trusted-ca-file", "CA bundle for verifying client certificates"),
  flag.string("client-crl-file", "Certificate revocation list (CRL) file for client certificates"),
  flag.boolean("auto-tls", "Serve TLS with a generated self-signed certificate"),
  flag.integer("self-signed-cert-validity", "Validity of the generated certificate, in years", "1"),
  flag.string("data-dir", "Directory for the generated certificate", "default.proxy"),
  flag.list("listen-cipher-suites", "Comma-separated TLS cipher suites for client connections, by their Go names"),
  flag.string("tls-min-version", "Minimum TLS version: TLS1.2 or TLS1.3", "TLS1.2"),
  flag.string("tls-max-version", "Maximum TLS version: TLS1.2 or TLS1.3; empty for the latest"),
  flag.duration("grpc-keepalive-min-time", "Minimum interval allowed between a client's pings", "5s"),
  flag.duration("grpc-keepalive-interval", "Idle time after which the proxy pings a client; 0 to disable", "2h0m0s"),
  flag.duration("grpc-keepalive-timeout", "Time to wait for a ping response before closing the connection", "20s"),
  flag.boolean("permit-without-stream", "Ignored: the proxy probes members with requests instead of pings"),
  flag.integer(
    "max-concurrent-streams",
    "Maximum concurrent streams per client connection, capped at 10000",
    "4294967295",
  ),
  flag.boolean("experimental-serializable-ordering", "Ensure that serializable reads never return an older revision"),
  flag.string("experimental-leasing-prefix", "Not supported"),
  flag.boolean("experimental-enable-grpc-logging", "Ignored: use --debug"),
  flag.boolean("enable-pprof", "Not supported"),
  flag.boolean("debug", "Enable debug logging"),
];

export const commands: readonly Command[] = [
  {
    name: "grpc-proxy start",
    summary: "Runs a gRPC proxy for the etcd API that coalesces watches and lease keepalives",
    isStandalone: true,
    flags: grpcProxyFlags,
    run,
  },
];

async function run(context: CommandContext): Promise<void> {
  context.expectAtMost(0, "grpc-proxy start takes no arguments");
  const { flags } = context;
  rejectUnsupportedFlags(flags);
  checkTerminated(toBytes(flags.string("namespace")), namespaceOverrideOf(flags));
  parseAddressFlag(flags.string("listen-addr"), "--listen-addr");
  const prefix = flags.string("resolver-prefix");
  const ttlSeconds = Number(flags.integer("resolver-ttl"));
  if (prefix !== "" && ttlSeconds < 1)
    throw badArguments(
      `invalid resolver-ttl ${ttlSeconds}: --resolver-prefix requires a positive TTL, such as --resolver-ttl=60`,
    );
  const allowedSites = readAllowedSites(flags, "listen-addr", "metrics-addr", "advertise-client-url");
  const tlsSource = reloadingTls(flags, "", readTls(flags, ""));
  const endpoints = await findEndpoints(flags);
  const { GrpcProxy } = await import("../../proxy/grpc-proxy.ts");
  await runService(
    context,
    async (logger) => {
      const memberTls = tlsSource && (() => loadMemberTls(tlsSource, flags, logger));
      // The client connects lazily, but an unusable certificate must fail the start.
      await memberTls?.();
      const client = await connect({
        ...clientOptionsOf(flags),
        tls: memberTls,
        endpoints: listEndpoints(endpoints, memberTls !== undefined),
        // A pipeline sends calls in order, so one client's backlog would delay the proxy's other clients.
        pipeline: false,
        followMembership: false,
      });
      client.ref();
      const syncIntervalMs = flags.durationMs("endpoints-auto-sync-interval");
      // On failure, keep the current endpoints.
      const sync = (): void => void client.refreshEndpoints().catch(() => undefined);
      const syncing = syncIntervalMs === 0 ? undefined : repeat(systemClock, syncIntervalMs, sync);
      const tls = await openListenerTls(flags, logger);
      const metricsUrl = flags.string("metrics-addr");
      const proxy = await GrpcProxy.start({
        client,
        endpoints,
        memberTls,
        listenUrl: `${tls === undefined ? "http" : "https"}://${flags.string("listen-addr")}`,
        tls,
        metricsUrl: metricsUrl === "" ? undefined : metricsUrl,
        allowedSites,
        advertiseAddress: flags.string("advertise-client-url"),
        resolver: prefix === "" ? undefined : { prefix, ttlSeconds },
        namespace: toBytes(flags.string("namespace")),
        isOrdered: flags.boolean("experimental-serializable-ordering"),
        limits: {
          maxReceiveMessageBytes: flags.sizeBytes("max-send-bytes") + overheadBytes,
          maxStreams: Math.max(1, Math.min(maxStreamsPerConnection, Number(flags.integer("max-concurrent-streams")))),
        },
        keepalive: {
          clientPingIntervalMinMs: flags.durationMs("grpc-keepalive-min-time"),
          serverPingAfterMs: flags.durationMs("grpc-keepalive-interval"),
          serverPingTimeoutMs: flags.durationMs("grpc-keepalive-timeout"),
        },
        clock: systemClock,
        logger,
      });
      logger
        .child("cli/grpc-proxy")
        .log("info", "started gRPC proxy", { address: flags.string("listen-addr"), endpoints });
      return {
        async close(timeoutMs) {
          syncing?.cancel();
          await proxy.close(timeoutMs);
          tls?.close();
          await client.close();
        },
      };
    },
    flags.boolean("debug") ? "debug" : "info",
  );
}

function rejectUnsupportedFlags(flags: FlagValues): void {
  if (flags.string("experimental-leasing-prefix") !== "") {
    throw badArguments(
      "--experimental-leasing-prefix is not supported: linearizable reads are always forwarded to a member",
    );
  }
  if (flags.boolean("enable-pprof")) {
    throw badArguments("--enable-pprof is not supported: start Node.js with --inspect or --cpu-prof instead");
  }
}

/**
 * Members would authenticate every proxied client as the user named by the Common Name of the proxy's certificate. The
 * file can be replaced, so this is checked for every connection.
 */
async function loadMemberTls(source: TlsSource, flags: FlagValues, logger: StructuredLogger): Promise<TlsOptions> {
  const tls = (await loadTls(source))!;
  if (tls.cert === undefined) return tls;
  const { commonName } = certificateNames(new X509Certificate(tls.cert));
  if (commonName === "") return tls;
  const file = flags.string("cert");
  logger.child("cli/grpc-proxy").log("error", "cert has non empty Common Name", { "common-name": commonName, file });
  throw new CommandError(
    `cert has non empty Common Name (${commonName}): use a certificate without one, or omit --cert`,
  );
}

function clientOptionsOf(flags: FlagValues): Omit<ClientOptions, "endpoints"> {
  const probeAfter = flags.durationMs("dial-keepalive-time") || probeAfterMsDefault;
  return {
    liveness: { probeAfter, deadAfter: probeAfter + flags.durationMs("dial-keepalive-timeout") },
    maxReceiveBytes: flags.sizeBytes("max-recv-bytes"),
    // The proxy may start before the cluster.
    lazy: true,
  };
}

async function openListenerTls(flags: FlagValues, logger: StructuredLogger): Promise<TlsContext | undefined> {
  const [certFile, keyFile] = [flags.string("cert-file"), flags.string("key-file")];
  if ((certFile === "") !== (keyFile === "")) throw badArguments("--cert-file and --key-file must be set together");
  const [trustedCaFile, crlFile, maxVersion] = ["trusted-ca-file", "client-crl-file", "tls-max-version"].map((name) =>
    flags.string(name),
  );
  const cipherSuites = flags.list("listen-cipher-suites");
  const rules = {
    minVersion: flags.string("tls-min-version"),
    ...(maxVersion === "" ? {} : { maxVersion: maxVersion! }),
    ...(trustedCaFile === "" ? {} : { trustedCaFile: trustedCaFile! }),
    ...(crlFile === "" ? {} : { crlFile: crlFile! }),
    ...(cipherSuites.length === 0 ? {} : { cipherSuites }),
  };
  const warn = (text: string): void => logger.child("cli/grpc-proxy").log("warn", text);
  if (trustedCaFile !== "" && certFile === "" && !flags.boolean("auto-tls")) {
    warn("--trusted-ca-file: unused, because the listener serves plaintext. Set --cert-file and --key-file");
  } else if (crlFile !== "" && trustedCaFile === "") {
    warn("--client-crl-file: not enforced, because client certificates are not required. Set --trusted-ca-file");
  }
  if (certFile !== "") return TlsContext.open({ certFile, keyFile, ...rules }, systemClock, logger);
  if (!flags.boolean("auto-tls")) return undefined;
  const dir = flags.string("data-dir");
  mkdirSync(dir, { recursive: true, mode: 0o700 });
  const validYears = Math.max(1, Number(flags.integer("self-signed-cert-validity")));
  const url = `https://${flags.string("listen-addr")}`;
  const files = await certificatesOf({ validYears, ...rules }, dir, "client", [url], systemClock);
  return files === undefined ? undefined : TlsContext.open(files, systemClock, logger);
}
