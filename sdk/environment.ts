// Reads connection settings from the environment variables of the command line client.

import { variableText } from "../lib/text/value-syntax.ts";
import { listEndpoints } from "./connection/address.ts";
import { type Context, clusterSettings, endpointsIn, readContext, withContextPath } from "./context.ts";
import { InvalidArgumentError } from "./errors.ts";
import { checkNamespace } from "./internal/namespace.ts";
import type { ClientOptions, TlsOptions } from "./options.ts";

/** Returns the value of `QUORATECTL_<name>` or `ETCDCTL_<name>`; `undefined` if both are unset or empty. */
type Read = (name: string) => string | undefined;

/**
 * Returns client options from the variables that `quorate` and `etcdctl` read. Each has the prefix `QUORATECTL_` or,
 * with lower precedence, `ETCDCTL_`. An empty variable counts as unset.
 *
 * | Variable | Meaning |
 * |---|---|
 * | `ENDPOINTS` | Comma-separated client URLs. Default: `127.0.0.1:2379`. |
 * | `USER`, `PASSWORD` | Credentials. `USER` may also be `username:password`. |
 * | `AUTH_JWT_TOKEN` | A token, instead of credentials. |
 * | `CACERT`, `CERT`, `KEY` | Paths of PEM files, which are read again for each new connection. |
 * | `INSECURE_TRANSPORT` | `false` uses TLS for endpoints without a scheme, as any other TLS setting does. |
 * | `INSECURE_SKIP_TLS_VERIFY` | `true` accepts any server certificate: for tests only. |
 * | `NAMESPACE` | A prefix for all keys, which must end with a slash. It has only the prefix `QUORATECTL_`. |
 * | `ALLOW_UNTERMINATED_NAMESPACE` | `true` accepts any namespace; see {@link ClientOptions.allowUnterminatedNamespace}. It has only the prefix `QUORATECTL_`. |
 * | `SERVICE_PREFIX` | See {@link ClientOptions.servicePrefix}. It has only the prefix `QUORATECTL_`. |
 * | `CONTEXT` | The name of a context, or the path of its file. It has only the prefix `QUORATECTL_`. |
 *
 * A context supplies the endpoints, TLS settings, login, namespace and service prefix. Other settings may replace the
 * last three, and select some of its endpoints. The current context of the command line is never used.
 *
 * @param overrides Options that take precedence. `credentials` or `token` replaces all three auth variables, and `tls`
 *   all TLS files.
 * @param env Default: `process.env`.
 * @throws {InvalidArgumentError} The variables are incomplete or contradictory, or the endpoints would have to come
 *   from `DISCOVERY_SRV`, which only the command line supports. The context is missing or invalid, or is combined with
 *   other endpoints or with TLS variables.
 *
 * @example
 * await using client = await connect(clientOptionsFromEnv({ requestTimeout: "5s" }));
 */
export function clientOptionsFromEnv(
  overrides: Partial<ClientOptions> = {},
  env: { readonly [name: string]: string | undefined } = process.env,
): ClientOptions {
  const readOwn: Read = (name) => variableText(env[`QUORATECTL_${name}`]);
  const read: Read = (name) => readOwn(name) ?? variableText(env[`ETCDCTL_${name}`]);
  const contextName = readOwn("CONTEXT");
  const context = contextName === undefined ? undefined : readContext(contextName, env);
  const isAllowed = overrides.allowUnterminatedNamespace ?? readBoolean(readOwn, "ALLOW_UNTERMINATED_NAMESPACE");
  const override = { isSet: isAllowed === true, spelling: "QUORATECTL_ALLOW_UNTERMINATED_NAMESPACE=true" };
  const namespace = overrides.namespace ?? checkNamespace(readOwn("NAMESPACE") ?? context?.namespace ?? "", override);
  const servicePrefix = overrides.servicePrefix ?? readOwn("SERVICE_PREFIX") ?? context?.servicePrefix;
  const hasAuth = (overrides.credentials ?? overrides.token) !== undefined;
  return {
    ...overrides,
    ...(context === undefined ? readCluster(overrides, read) : clusterOf(context, overrides, read)),
    ...(hasAuth ? {} : readAuth(read, context)),
    ...(namespace === "" ? {} : { namespace }),
    ...(isAllowed === undefined ? {} : { allowUnterminatedNamespace: isAllowed }),
    ...(servicePrefix === undefined ? {} : { servicePrefix }),
  };
}

type Cluster = Pick<ClientOptions, "endpoints" | "tls">;

function clusterOf(context: Context, overrides: Partial<ClientOptions>, read: Read): Cluster {
  const conflict = clusterSettings.map((flag) => flag.toUpperCase().replaceAll("-", "_")).find(read);
  if (conflict !== undefined) throw invalid(conflict, "it cannot be combined with QUORATECTL_CONTEXT");
  const given = overrides.endpoints ?? read("ENDPOINTS") ?? context.endpoints;
  const endpoints = endpointsIn(context, given);
  if (endpoints === undefined) {
    throw new InvalidArgumentError(
      `failed to use context ${context.name}: ${String(given)} is not among its endpoints; ` +
        `unset QUORATECTL_CONTEXT or ${overrides.endpoints === undefined ? "QUORATECTL_ENDPOINTS" : "the option endpoints"}`,
    );
  }
  const tls = overrides.tls ?? context.tls;
  return { ...(tls === undefined ? {} : { tls }), endpoints: withContextPath(endpoints, context.path) };
}

function readCluster(overrides: Partial<ClientOptions>, read: Read): Cluster {
  if (overrides.endpoints === undefined && read("DISCOVERY_SRV") !== undefined) {
    throw invalid("DISCOVERY_SRV", "the SDK does not read SRV records; unset it and set QUORATECTL_ENDPOINTS");
  }
  const tls = overrides.tls ?? readTlsOptions(read);
  const isTls = tls !== undefined || readBoolean(read, "INSECURE_TRANSPORT") === false;
  const given = overrides.endpoints ?? read("ENDPOINTS") ?? "127.0.0.1:2379";
  const endpoints = listEndpoints(given, isTls);
  return { ...(tls === undefined ? {} : { tls }), endpoints };
}

function readAuth(read: Read, context: Context | undefined): Pick<ClientOptions, "credentials" | "token"> {
  // A password alone completes the context's username.
  const stored = (read("USER") ?? read("AUTH_JWT_TOKEN")) === undefined ? context : undefined;
  const user = read("USER") ?? stored?.username;
  const password = read("PASSWORD") ?? stored?.password;
  const token = read("AUTH_JWT_TOKEN") ?? stored?.token;
  if (user === undefined) {
    if (password !== undefined) throw invalid("PASSWORD", "it requires QUORATECTL_USER");
    return token === undefined ? {} : { token };
  }
  if (token !== undefined) throw invalid("AUTH_JWT_TOKEN", "it cannot be combined with QUORATECTL_USER");
  if (password !== undefined) return { credentials: { username: user, password } };
  if (stored !== undefined) {
    throw new InvalidArgumentError(`failed to use context ${stored.name}: it has no password; set QUORATECTL_PASSWORD`);
  }
  const colon = user.indexOf(":");
  if (colon < 0) throw invalid("USER", "missing password; set QUORATECTL_PASSWORD");
  return { credentials: { username: user.slice(0, colon), password: user.slice(colon + 1) } };
}

function readTlsOptions(read: Read): TlsOptions | undefined {
  const [caFile, certFile, keyFile] = [read("CACERT"), read("CERT"), read("KEY")];
  if ((certFile === undefined) !== (keyFile === undefined)) {
    throw invalid("CERT", "it must be set together with QUORATECTL_KEY");
  }
  const tls = {
    ...(caFile === undefined ? {} : { caFile }),
    ...(certFile === undefined || keyFile === undefined ? {} : { certFile, keyFile }),
    ...(readBoolean(read, "INSECURE_SKIP_TLS_VERIFY") ? { rejectUnauthorized: false } : {}),
  };
  return Object.keys(tls).length === 0 ? undefined : tls;
}

/** Accepts the spellings of Go's `strconv.ParseBool`, as `etcdctl` does. */
function readBoolean(read: Read, name: string): boolean | undefined {
  const value = read(name)?.trim();
  if (value === undefined) return undefined;
  if (/^(1|t|true|0|f|false)$/i.test(value)) return /^[1t]/i.test(value);
  throw invalid(name, `expected true or false, got ${JSON.stringify(value)}`);
}

const invalid = (name: string, cause: string): InvalidArgumentError =>
  new InvalidArgumentError(`invalid QUORATECTL_${name} or ETCDCTL_${name}: ${cause}`);
