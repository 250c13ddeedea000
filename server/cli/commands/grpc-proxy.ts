// `grpc-proxy start`: see server/proxy.
import { X509Certificate } from "node:crypto";
import { mkdirSync, readFileSync } from "node:fs";
import { type Client, type ClientOptions, connect } from "../../../sdk/index.ts";
import type { Logger } from "../../lib/logger.ts";
import { systemClock } from "../../lib/system-clock.ts";
import { certificatesOf } from "../../member/certificates.ts";
import { GrpcProxy } from "../../proxy/grpc-proxy.ts";
import { certificateNames } from "../../transport/tls/certificate.ts";
import { TlsContext } from "../../transport/tls/tls-context.ts";
import { badArguments, CommandError } from "../client/command-error.ts";
import { findEndpoints, readTls } from "../client/connect.ts";
import type { CommandContext } from "../client/context.ts";
import type { FlagValues } from "../client/flag-values.ts";
import { parseHostPort } from "../client/host-port.ts";
import { toBytes } from "../client/raw-text.ts";
import { runService } from "../client/service.ts";

const overheadBytes = 512 * 1024;
const streamsMax = 10_000;
/** What a member's silence may last unless the flags say otherwise. */
const probeAfterMsDefault = 1_250;

export async function run(context: CommandContext): Promise<void> {
  context.expectAtMost(0, "grpc-proxy start takes no arguments");
  const { flags } = context;
  refuseWhatIsNotOffered(flags);
  parseHostPort(flags.text("listen-addr"), "--listen-addr");
  const prefix = flags.text("resolver-prefix");
  const ttlSeconds = Number(flags.integer("resolver-ttl"));
  if (prefix !== "" && ttlSeconds < 1) throw badArguments(`invalid resolver-ttl ${ttlSeconds}: type --resolver-ttl=60`);
  const memberTls = readTls(flags, "");
  const endpoints = await findEndpoints(flags);
  await runService(
    context,
    async (logger) => {
      refuseNamedCertificate(flags, logger);
      const client = await connect({
        ...clientOptionsOf(flags),
        endpoints: withScheme(endpoints, memberTls !== undefined),
      });
      client.ref();
      const stopSyncing = keepEndpoints(client, flags.durationMs("endpoints-auto-sync-interval"));
      const tls = openListenerTls(flags, logger);
      const metricsUrl = flags.text("metrics-addr");
      const proxy = await GrpcProxy.start({
        client,
        endpoints,
        memberTls,
        listenUrl: `${tls === undefined ? "http" : "https"}://${flags.text("listen-addr")}`,
        tls,
        metricsUrl: metricsUrl === "" ? undefined : metricsUrl,
        advertiseAddress: flags.text("advertise-client-url"),
        resolver: prefix === "" ? undefined : { prefix, ttlSeconds },
        namespace: toBytes(flags.text("namespace")),
        isOrdered: flags.boolean("experimental-serializable-ordering"),
        limits: {
          maxReceiveMessageBytes: Number(flags.integer("max-send-bytes")) + overheadBytes,
          maxStreams: Math.max(1, Math.min(streamsMax, Number(flags.integer("max-concurrent-streams")))),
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
        .log("info", "started gRPC proxy", { address: flags.text("listen-addr"), endpoints });
      return {
        async close(timeoutMs) {
          stopSyncing();
          await proxy.close(timeoutMs);
          tls?.close();
          await client.close();
        },
      };
    },
    flags.boolean("debug") ? "debug" : "info",
  );
}

function refuseWhatIsNotOffered(flags: FlagValues): void {
  if (flags.text("experimental-leasing-prefix") !== "") {
    throw badArguments("--experimental-leasing-prefix is not offered: every linearizable read goes to a member");
  }
  if (flags.boolean("enable-pprof")) {
    throw badArguments("--enable-pprof is not offered: start Node.js with --inspect or --cpu-prof");
  }
}

/** A name in the proxy's certificate would be the user that everybody who comes through it acts as. */
function refuseNamedCertificate(flags: FlagValues, logger: Logger): void {
  const file = flags.text("cert");
  if (file === "") return;
  const { commonName } = certificateNames(new X509Certificate(readFileSync(file)).raw);
  if (commonName === "") return;
  logger.child("cli/grpc-proxy").log("fatal", "cert has non empty Common Name", { "common-name": commonName, file });
  throw new CommandError(`cert has non empty Common Name (${commonName}): make one without it, or leave --cert away`);
}

function clientOptionsOf(flags: FlagValues): Omit<ClientOptions, "endpoints"> {
  const tls = readTls(flags, "");
  const probeAfter = flags.durationMs("dial-keepalive-time") || probeAfterMsDefault;
  return {
    liveness: { probeAfter, deadAfter: probeAfter + flags.durationMs("dial-keepalive-timeout") },
    maxReceiveBytes: Number(flags.integer("max-recv-bytes")),
    // A proxy that starts before its cluster waits for it.
    lazy: true,
    ...(tls === undefined ? {} : { tls }),
  };
}

const withScheme = (endpoints: readonly string[], isTls: boolean): readonly string[] =>
  endpoints.map((endpoint) => (endpoint.includes("://") || !isTls ? endpoint : `https://${endpoint}`));

/** Asks for the members' endpoints now and then. Returns what ends that. */
function keepEndpoints(client: Client, intervalMs: number): () => void {
  if (intervalMs === 0) return () => undefined;
  let timer = systemClock.setTimer(intervalMs, ask);
  function ask(): void {
    // Without an answer those that are known stay.
    void client.refreshEndpoints().catch(() => undefined);
    timer = systemClock.setTimer(intervalMs, ask);
  }
  return () => timer.cancel();
}

function openListenerTls(flags: FlagValues, logger: Logger): TlsContext | undefined {
  const [certFile, keyFile] = [flags.text("cert-file"), flags.text("key-file")];
  if ((certFile === "") !== (keyFile === "")) throw badArguments("--cert-file and --key-file belong together");
  const [trustedCaFile, crlFile, maxVersion] = ["trusted-ca-file", "client-crl-file", "tls-max-version"].map((name) =>
    flags.text(name),
  );
  const cipherSuites = flags.list("listen-cipher-suites");
  const rules = {
    minVersion: flags.text("tls-min-version"),
    ...(maxVersion === "" ? {} : { maxVersion: maxVersion! }),
    ...(trustedCaFile === "" ? {} : { trustedCaFile: trustedCaFile! }),
    ...(crlFile === "" ? {} : { crlFile: crlFile! }),
    ...(cipherSuites.length === 0 ? {} : { cipherSuites }),
  };
  const warn = (text: string): void => logger.child("cli/grpc-proxy").log("warn", text);
  if (trustedCaFile !== "" && certFile === "" && !flags.boolean("auto-tls")) {
    warn("--trusted-ca-file: unused, because the listener serves plaintext. Set --cert-file and --key-file");
  } else if (crlFile !== "" && trustedCaFile === "") {
    warn("--client-crl-file: not enforced, because no certificate is required of callers. Set --trusted-ca-file");
  }
  if (certFile !== "") return new TlsContext({ certFile, keyFile, ...rules }, systemClock, logger);
  if (!flags.boolean("auto-tls")) return undefined;
  const folder = flags.text("data-dir");
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  const validYears = Math.max(1, Number(flags.integer("self-signed-cert-validity")));
  const url = `https://${flags.text("listen-addr")}`;
  const files = certificatesOf({ validYears, ...rules }, folder, "client", [url], systemClock);
  return files === undefined ? undefined : new TlsContext(files, systemClock, logger);
}
