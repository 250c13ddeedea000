// Contexts: files that hold the endpoints of one cluster, the credentials for it, a namespace and a service prefix.

import { X509Certificate } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { decodeFile } from "../lib/text/decode.ts";
import { listEndpoints, parseAddress } from "./connection/address.ts";
import { rememberContext } from "./connection/tls-source.ts";
import { InvalidArgumentError } from "./errors.ts";
import { sharedState } from "./internal/copies.ts";
import { checkNamespace } from "./internal/namespace.ts";
import { checkOptions } from "./internal/options.ts";
import { parseServicePrefix } from "./internal/service-prefix.ts";
import type { ClientOptions } from "./options.ts";

export type Environment = { readonly [name: string]: string | undefined };

/** The contents of a context file, in JSON. A change that an older reader must not ignore needs a new field or version. */
export interface ContextFile {
  readonly version: 1;
  readonly endpoints: readonly string[];
  readonly namespace?: string;
  readonly servicePrefix?: string;
  /** As in `TlsOptions`. A relative path starts at the directory of the context file. */
  readonly tls?: { readonly [Name in (typeof tlsFields)[number]]?: string };
  readonly username?: string;
  readonly password?: string;
  readonly token?: string;
  /** Written by a client that follows the membership. */
  readonly fallbacks?: SavedFallbacks;
}

/** The fallbacks of a client, and the cluster that they must belong to. */
export interface SavedFallbacks {
  readonly urls: readonly string[];
  /** The file's `endpoints` at the time. The fallbacks are ignored with others, which may lead to other keys. */
  readonly learnedFrom: readonly string[];
  /** Hexadecimal. */
  readonly clusterId: string;
  readonly lineageId?: number;
}

/** A valid context. Its endpoints are normalized URLs, and its paths are absolute. */
export interface Context extends ContextFile {
  /** The name or path that selected the context. */
  readonly name: string;
  readonly path: string;
}

const tlsFields = ["ca", "cert", "key", "caFile", "certFile", "keyFile", "serverName"] as const;
const maxFileBytes = 1024 * 1024;

/**
 * The flags, and with them the variables, that choose a cluster or decide which servers to trust. With a context, they
 * could send its credentials to another cluster.
 */
export const clusterSettings = [
  "cacert",
  "cert",
  "key",
  "discovery-srv",
  "insecure-transport",
  "insecure-skip-tls-verify",
] as const;

/** Returns the user's configuration directory for Quorate; `undefined` without a home directory. */
export function configDirOf({ XDG_CONFIG_HOME, HOME, USERPROFILE }: Environment): string | undefined {
  const home = HOME || USERPROFILE;
  const base = XDG_CONFIG_HOME || (home ? join(home, ".config") : undefined);
  return base === undefined ? undefined : resolve(base, "quorate");
}

/** Returns the directory of the named contexts; `undefined` without a home directory. */
export function contextsDirOf(env: Environment): string | undefined {
  const dir = configDirOf(env);
  return dir && join(dir, "contexts");
}

/** Whether `text` is the name of a context. Anything else is taken as a path. */
export const isContextName = (text: string): boolean => /^\w[\w.-]{0,127}$/.test(text) && !text.endsWith(".json");

/** Returns the absolute path of a context's file. @throws {InvalidArgumentError} For a name without a home directory. */
export function contextPathOf(nameOrPath: string, env: Environment): string {
  // A variable may have been set to the contents of the file, which no error message may quote.
  if (/^\s*\{|\n/.test(nameOrPath)) {
    throw new InvalidArgumentError("invalid context: expected a name or the path of a file, not its contents");
  }
  if (!isContextName(nameOrPath)) return resolve(nameOrPath);
  const dir = contextsDirOf(env);
  if (dir !== undefined) return join(dir, `${nameOrPath}.json`);
  throw new InvalidArgumentError(`failed to find context ${nameOrPath}: HOME is not set; give the path of its file`);
}

/** @throws {InvalidArgumentError} If the file is missing or invalid. The message contains no secrets. */
export function readContext(nameOrPath: string, env: Environment): Context {
  const context = readContextFile(nameOrPath, contextPathOf(nameOrPath, env));
  const { tls, path } = context;
  let latest = tls;
  if (tls !== undefined) rememberContext(tls, path, () => (latest = replacementOf(context) ?? latest));
  return context;
}

const contextPaths = sharedState(globalThis, "context-paths", () => new WeakMap<object, string>());

/** Returns `endpoints`, and notes that a client with this array finds its fallbacks in the context file at `path`. */
export function withContextPath(endpoints: readonly string[], path: string | undefined): readonly string[] {
  if (path !== undefined) contextPaths.set(endpoints, path);
  return endpoints;
}

export const contextPathIn = ({ endpoints }: ClientOptions): string | undefined => contextPaths.get(Object(endpoints));

/** Returns the TLS settings that the file has now, if they are newer credentials of the same user. */
function replacementOf({ name, path, tls }: Context): ContextFile["tls"] {
  if (tls?.cert === undefined) return undefined;
  const userOf = (pem: string): string | undefined => /^CN=.*$/m.exec(new X509Certificate(pem).subject)?.[0];
  try {
    const current = readContextFile(name, path).tls;
    return current?.cert !== undefined && userOf(current.cert) === userOf(tls.cert) ? current : undefined;
  } catch {
    // The file was deleted or is being written. The client has its settings in memory.
    return undefined;
  }
}

/** Like {@link readContext}, for a file that is read again. */
export function readContextFile(nameOrPath: string, path: string): Context {
  try {
    const stats = statSync(path, { throwIfNoEntry: false });
    if (stats === undefined) throw new Error(`${path} does not exist; create it with quorate context set`);
    if (!stats.isFile() || stats.size > maxFileBytes) throw new Error("expected a regular file of at most 1 MiB");
    return { ...parseContext(decodeFile(readFileSync(path)), dirname(path)), name: nameOrPath, path };
  } catch (cause) {
    throw new InvalidArgumentError(`failed to read context ${nameOrPath}: ${(cause as Error).message}`, { cause });
  }
}

/**
 * Validates the text of a context file, and normalizes its endpoints and paths.
 *
 * @param dir The directory at which relative paths start.
 * @throws {InvalidArgumentError} Naming the invalid field.
 */
export function parseContext(text: string, dir: string): ContextFile {
  let file: ContextFile;
  try {
    file = JSON.parse(text);
  } catch {
    // The parser's message quotes the text, which holds secrets.
    throw new InvalidArgumentError("the file is not valid JSON");
  }
  if (file?.version !== 1) {
    throw new InvalidArgumentError('expected "version": 1; a later version needs a later release of Quorate');
  }
  // A reader that ignored an unknown field could connect with weaker settings.
  const fields = ["version", "endpoints", "namespace", "servicePrefix", "tls", "username", "password", "token"];
  checkOptions(file, [...fields, "fallbacks"], "context");
  const { version: _, endpoints, tls, fallbacks, ...texts } = file;
  if (typeof tls === "string") throw new InvalidArgumentError("invalid tls: expected an object");
  checkOptions(tls, tlsFields, "tls");
  for (const [name, value] of [...Object.entries(texts), ...Object.entries(tls ?? {})]) {
    if (typeof value !== "string" || value === "") {
      throw new InvalidArgumentError(`invalid ${name}: expected a non-empty string`);
    }
  }
  if (!isUrlList(endpoints)) throw new InvalidArgumentError("invalid endpoints: expected at least one client URL");
  if (fallbacks !== undefined && !(isUrlList(fallbacks?.urls) && /^[0-9a-f]{1,16}$/.test(fallbacks.clusterId))) {
    throw new InvalidArgumentError("invalid fallbacks: expected URLs and a cluster ID; delete this field");
  }
  if (file.username === undefined ? file.password !== undefined : file.token !== undefined) {
    throw new InvalidArgumentError("invalid login: expected a username with an optional password, or a token");
  }
  checkNamespace(file.namespace ?? "");
  parseServicePrefix(file.servicePrefix);
  const urls = urlsOf(endpoints, tls !== undefined);
  if (tls !== undefined && ![...urls, ...(fallbacks?.urls ?? [])].every((url) => parseAddress(url).isTls)) {
    throw new InvalidArgumentError("invalid endpoints: the context has TLS settings, so they must use https://");
  }
  const absolute = Object.entries(tls ?? {}).map(([name, value]) => [
    name,
    name.endsWith("File") ? resolve(dir, value) : value,
  ]);
  return {
    ...file,
    endpoints: urls,
    ...(tls === undefined ? {} : { tls: Object.fromEntries(absolute) }),
  };
}

const isUrlList = (urls: unknown): boolean =>
  Array.isArray(urls) && urls.length > 0 && urls.every((url) => typeof url === "string");

const urlsOf = (endpoints: string | readonly string[], isTls: boolean): readonly string[] =>
  listEndpoints(endpoints, isTls).map((endpoint) => parseAddress(endpoint).url);

/** Returns the URLs of `endpoints` if all are endpoints of `context`. Only those may receive its credentials. */
export function endpointsIn(context: Context, endpoints: string | readonly string[]): readonly string[] | undefined {
  const isTls = context.endpoints.some((url) => url.startsWith("https:"));
  const urls = urlsOf(endpoints, isTls);
  return urls.every((url) => context.endpoints.includes(url)) ? urls : undefined;
}
