// Creates SDK clients from the global flags: endpoints, TLS, credentials and timeouts.

import { statSync } from "node:fs";
import { listEndpoints, parseAddress } from "../../../sdk/connection/address.ts";
import { readContext, withContextPath } from "../../../sdk/context.ts";
import type { Credentials } from "../../../sdk/for-recipes.ts";
import type { Client, ClientOptions, Logger, TlsOptions } from "../../../sdk/index.ts";
import { checkNamespace } from "../../../sdk/internal/namespace.ts";
import { type Side, withTlsFlags } from "../credentials/tls-advice.ts";
import { badArguments } from "./command-error.ts";
import type { FlagValues } from "./flag-values.ts";
import type { Io } from "./io.ts";
import { namespaceOverrideOf } from "./namespace-override.ts";
import { promptPassword } from "./prompt.ts";
import { toBytes } from "./raw-text.ts";
import { readKeyPairFiles, readPemFile } from "./read-input.ts";

/** Imports the client on demand, because commands such as `version` and `completion` never connect. */
async function connect(options: ClientOptions): Promise<Client> {
  return (await import("../../../sdk/connect.ts")).connect(options);
}

/** Returns --endpoints, or the endpoints in the SRV records of --discovery-srv if that flag is set. */
export async function findEndpoints(flags: FlagValues): Promise<readonly string[]> {
  const domain = flags.string("discovery-srv");
  if (domain !== "") {
    const { discoverEndpoints } = await import("./discover.ts");
    return discoverEndpoints(domain, flags.string("discovery-srv-name"), flags.boolean("insecure-discovery"));
  }
  const endpoints = flags.list("endpoints");
  // Rejects a URL with a password now, because commands print their endpoints.
  for (const endpoint of endpoints) if (endpoint.includes("@")) parseAddress(endpoint);
  if (endpoints.length === 0)
    throw badArguments("no endpoints given: set --endpoints, for example --endpoints=127.0.0.1:2379");
  return endpoints;
}

/** Returns all client options except the endpoints. May prompt for a password, so callers should cache the result. */
export async function readClientOptions({
  flags,
  io,
  namespace,
}: {
  readonly flags: FlagValues;
  readonly io: Io;
  readonly namespace: string;
}): Promise<Omit<ClientOptions, "endpoints">> {
  const token = flags.string("auth-jwt-token");
  if (token !== "" && flags.string("user") !== "")
    throw badArguments("--user and --auth-jwt-token are mutually exclusive");
  const credentials = await readCredentials(flags, io, "");
  const tls = readTls(flags, "");
  const maxReceiveBytes = flags.sizeBytes("max-recv-bytes");
  return {
    ...readTimes(flags),
    loadBalancingPolicy: "pickFirst",
    ...(namespace === "" ? {} : { namespace: toBytes(namespace) }),
    allowUnterminatedNamespace: namespaceOverrideOf(flags).isSet,
    servicePrefix: flags.string("service-prefix"),
    ...(maxReceiveBytes > 0 ? { maxReceiveBytes } : {}),
    ...(tls === undefined ? {} : { tls }),
    ...(credentials === undefined ? {} : { credentials }),
    ...(token === "" ? {} : { token }),
    ...(flags.boolean("debug") ? { logger: debugLogger({}, io) } : {}),
  };
}

function readTimes(flags: FlagValues) {
  const probeAfter = flags.durationMs("keepalive-time");
  return {
    requestTimeout: flags.durationMs("command-timeout"),
    connectTimeout: flags.durationMs("dial-timeout"),
    liveness: { probeAfter, deadAfter: probeAfter + flags.durationMs("keepalive-timeout") },
  } as const;
}

/** Adds the flag to the SDK's message about a wait for a connection, if that wait was the dial timeout. */
export const withDialFlag = (message: string, flags: FlagValues): string =>
  message.replace(/could be reached within (\d+) ms(?=:)/g, (text, waitedMs: string) =>
    Number(waitedMs) === Math.round(flags.durationMs("dial-timeout")) ? `${text} (--dial-timeout)` : text,
  );

/**
 * Connects to `endpoints`. An endpoint without a scheme uses TLS if a TLS flag is set or --insecure-transport is false.
 */
export function connectTo(
  endpoints: readonly string[],
  flags: FlagValues,
  options: Omit<ClientOptions, "endpoints">,
): Promise<Client> {
  const isTls =
    options.tls !== undefined ||
    !flags.boolean("insecure-transport") ||
    flags.context?.endpoints.some((url) => url.startsWith("https:")) === true;
  const urls = withContextPath(listEndpoints(endpoints, isTls), flags.context?.path);
  return connect({ ...options, tls: reloadingTls(flags, "", options.tls), endpoints: urls });
}

/** The files are read for every connection, so that a long-running command outlives its certificate, and can renew it. */
export function reloadingTls(flags: FlagValues, side: Side, tls: ClientOptions["tls"]): ClientOptions["tls"] {
  if (typeof tls !== "object") return tls;
  const { ca, cert, key, ...rest } = tls;
  const [caFile, certFile, keyFile] = ["cacert", "cert", "key"].map((name) => {
    const path = flags.string(side + name);
    // Reload only regular files: a pipe, such as `<(...)`, can be read once.
    return statSync(path, { throwIfNoEntry: false })?.isFile() ? path : undefined;
  });
  const reloadsCertificate = cert !== undefined && certFile !== undefined && keyFile !== undefined;
  if (caFile === undefined && !reloadsCertificate) return tls;
  return {
    ...rest,
    ...(caFile === undefined ? { ca } : { caFile }),
    ...(reloadsCertificate ? { certFile, keyFile } : { cert, key }),
  };
}

/** Connects to a context. Only the timeouts come from the global flags. Prompts for a password that is not stored. */
export async function connectToContext(name: string, flags: FlagValues, io: Io, namespace?: string): Promise<Client> {
  const { endpoints, tls, username, password, token, ...context } = readContext(name, io.environment);
  const prompt = (): Promise<string> => promptPassword(`Password for context ${name}:`, io);
  const override = namespaceOverrideOf(flags);
  return connect({
    ...readTimes(flags),
    endpoints: withContextPath(endpoints, context.path),
    namespace: toBytes(checkNamespace(namespace ?? context.namespace ?? "", override)),
    allowUnterminatedNamespace: override.isSet,
    ...(tls === undefined ? {} : { tls }),
    ...(username === undefined ? {} : { credentials: { username, password: password ?? (await prompt()) } }),
    ...(token === undefined ? {} : { token }),
  });
}

/** Connects to the cluster described by the `--dest-*` flags. Timeouts come from the global flags. */
export async function connectToDestination(endpoint: string, flags: FlagValues, io: Io): Promise<Client> {
  const tls = reloadingTls(flags, "dest-", readTls(flags, "dest-"));
  const credentials = await readCredentials(flags, io, "dest-");
  const isTls = tls !== undefined || !flags.boolean("dest-insecure-transport");
  return connect({
    ...readTimes(flags),
    // If the destination is restored, it loses writes that were already mirrored, so the mirror must stop.
    storeReplacedPolicy: "reject",
    endpoints: listEndpoints([endpoint], isTls),
    ...(tls === undefined ? {} : { tls }),
    ...(credentials === undefined ? {} : { credentials }),
  }).catch((error: Error) => {
    error.message = withTlsFlags(error.message, "dest-");
    throw error;
  });
}

/** Returns the TLS options from the context or the flags, or undefined if there are none. */
export function readTls(flags: FlagValues, side: Side): TlsOptions | undefined {
  if (side === "" && flags.context !== undefined) return flags.context.tls;
  const [ca, cert, key] = [flags.string(`${side}cacert`), flags.string(`${side}cert`), flags.string(`${side}key`)];
  if ((cert === "") !== (key === "")) {
    throw badArguments(
      `--${side}cert and --${side}key must be set together, got --${side}key=${key} and --${side}cert=${cert}`,
    );
  }
  const isAnyTrusted = side === "" && flags.boolean("insecure-skip-tls-verify");
  if (ca === "" && cert === "" && !isAnyTrusted) return undefined;
  return {
    ...(ca === "" ? {} : { ca: readPemFile(ca, "certificate") }),
    ...(cert === "" ? {} : readKeyPairFiles(cert, key)),
    ...(isAnyTrusted ? { rejectUnauthorized: false } : {}),
  };
}

async function readCredentials(flags: FlagValues, io: Io, side: Side): Promise<Credentials | undefined> {
  const user = flags.string(`${side}user`);
  const password = flags.isSet(`${side}password`) ? flags.string(`${side}password`) : undefined;
  if (user === "") {
    if (password !== undefined) throw badArguments(`--${side}password requires --${side}user`);
    return undefined;
  }
  if (password !== undefined) return { username: user, password };
  const at = user.indexOf(":");
  if (at >= 0) return { username: user.slice(0, at), password: user.slice(at + 1) };
  return { username: user, password: await promptPassword(side === "" ? "Password:" : "Destination password:", io) };
}

/** Creates the logger for --debug, which writes JSON lines to stderr in the server's format. */
function debugLogger(bindings: object, io: Io): Logger {
  const write =
    (level: string) =>
    (fields: object, message: string): void => {
      const line = { level, ts: new Date().toISOString(), msg: message, ...bindings, ...fields };
      io.errors.write(`${JSON.stringify(line, printable)}\n`);
    };
  return {
    debug: write("debug"),
    info: write("info"),
    warn: write("warn"),
    error: write("error"),
    child: (more) => debugLogger({ ...bindings, ...more }, io),
  };
}

const printable = (_: string, value: unknown): unknown => (typeof value === "bigint" ? value.toString() : value);
