// From the global flags to a connected client: endpoints, TLS, credentials, times.
import { readFileSync } from "node:fs";
import {
  type Client,
  type ClientOptions,
  type Credentials,
  connect,
  type Logger,
  type TlsOptions,
} from "../../../sdk/index.ts";
import { badArguments } from "./command-error.ts";
import type { FlagValues } from "./flag-values.ts";
import type { Io } from "./io.ts";
import { askPassword } from "./prompt.ts";
import { type Side, withTlsFlags } from "./tls-advice.ts";

/** Endpoints as given, or as the DNS domain of --discovery-srv names them. */
export async function findEndpoints(flags: FlagValues): Promise<readonly string[]> {
  const domain = flags.text("discovery-srv");
  if (domain !== "") {
    const { discoverEndpoints } = await import("./discover.ts");
    return discoverEndpoints(domain, flags.text("discovery-srv-name"), flags.boolean("insecure-discovery"));
  }
  const endpoints = flags.list("endpoints");
  if (endpoints.length === 0) throw badArguments("no endpoints: type --endpoints=127.0.0.1:2379");
  return endpoints;
}

/** Everything but the endpoints, which asks for a password at most once. */
export async function readClientOptions(flags: FlagValues, io: Io): Promise<Omit<ClientOptions, "endpoints">> {
  const token = flags.text("auth-jwt-token");
  if (token !== "" && flags.text("user") !== "") throw badArguments("--user and --auth-jwt-token exclude each other");
  const credentials = await readCredentials(flags, io, "");
  const tls = readTls(flags, "");
  const receiveBytesMax = Number(flags.integer("max-recv-bytes"));
  return {
    ...readTimes(flags),
    loadBalancingPolicy: "pickFirst",
    ...(receiveBytesMax > 0 ? { maxReceiveBytes: receiveBytesMax } : {}),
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

/** Connects to these endpoints; one without a scheme speaks TLS if the flags ask for it. */
export function connectTo(
  endpoints: readonly string[],
  flags: FlagValues,
  options: Omit<ClientOptions, "endpoints">,
): Promise<Client> {
  const isTls = options.tls !== undefined || !flags.boolean("insecure-transport");
  const urls = endpoints.map((endpoint) => (endpoint.includes("://") || !isTls ? endpoint : `https://${endpoint}`));
  return connect({ ...options, endpoints: urls });
}

/** Connects to the cluster that the `--dest-` flags describe; times are those of all connections. */
export async function connectToDestination(endpoint: string, flags: FlagValues, io: Io): Promise<Client> {
  const { requestTimeout, connectTimeout, liveness } = readTimes(flags);
  const tls = readTls(flags, "dest-");
  const credentials = await readCredentials(flags, io, "dest-");
  const isTls = tls !== undefined || !flags.boolean("dest-insecure-transport");
  return connect({
    requestTimeout,
    connectTimeout,
    liveness,
    endpoints: endpoint.includes("://") || !isTls ? endpoint : `https://${endpoint}`,
    ...(tls === undefined ? {} : { tls }),
    ...(credentials === undefined ? {} : { credentials }),
  }).catch((error: Error) => {
    error.message = withTlsFlags(error.message, "dest-");
    throw error;
  });
}

/** TLS as the flags describe it; undefined where they do not. */
export function readTls(flags: FlagValues, side: Side): TlsOptions | undefined {
  const [ca, cert, key] = [flags.text(`${side}cacert`), flags.text(`${side}cert`), flags.text(`${side}key`)];
  if ((cert === "") !== (key === "")) {
    throw badArguments(
      `--${side}cert and --${side}key belong together: found --${side}key=${key} and --${side}cert=${cert}`,
    );
  }
  const isAnyTrusted = side === "" && flags.boolean("insecure-skip-tls-verify");
  if (ca === "" && cert === "" && !isAnyTrusted) return undefined;
  return {
    ...(ca === "" ? {} : { ca: readPem(ca) }),
    ...(cert === "" ? {} : { cert: readPem(cert), key: readPem(key) }),
    ...(isAnyTrusted ? { rejectUnauthorized: false } : {}),
  };
}

/** What a flag's file has in it. */
export function readPem(path: string): Buffer {
  try {
    return readFileSync(path);
  } catch (error) {
    throw badArguments(`cannot read ${path}: ${(error as Error).message}`);
  }
}

async function readCredentials(flags: FlagValues, io: Io, side: Side): Promise<Credentials | undefined> {
  const user = flags.text(`${side}user`);
  const password = flags.isSet(`${side}password`) ? flags.text(`${side}password`) : undefined;
  if (user === "") {
    if (password !== undefined)
      throw badArguments(`--${side}password belongs to --${side}user: type --${side}user=NAME`);
    return undefined;
  }
  if (password !== undefined) return { username: user, password };
  const at = user.indexOf(":");
  if (at >= 0) return { username: user.slice(0, at), password: user.slice(at + 1) };
  return { username: user, password: await askPassword(side === "" ? "Password: " : "Destination password: ", io) };
}

/** Lines like the server's, on standard error. */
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
