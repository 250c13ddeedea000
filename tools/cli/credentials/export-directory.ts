// The variables that `cert export` writes, and whose export a directory holds. A directory has no other record of that, so
// the exports of every release are recognized by their content.
import { X509Certificate } from "node:crypto";
import { basename, join } from "node:path";
import { decodeJwt, errors } from "jose";
import { shellQuote } from "../../../lib/text/shell-quote.ts";
import { renewalTtlMsOf } from "../../../proto/renewable-certificate.ts";
import type { Context } from "../../../sdk/context.ts";
import { certificateNames } from "../../../server/transport/tls/certificate.ts";
import { cannotReplace, readOutputFile } from "../client/output-file.ts";

export const exportPathsIn = (dir: string) => ({
  caPath: join(dir, "ca.pem"),
  clientPath: join(dir, "client.pem"),
  envPath: join(dir, "etcd.env"),
});

type Settings = Pick<Context, "endpoints" | "username" | "password" | "token" | "namespace" | "servicePrefix">;

/** etcdctl warns of an unknown `ETCDCTL_` variable, so the settings that it lacks have Quorate's prefix. */
const variablesOf = (source: Settings, caPath?: string, clientPath?: string) => ({
  ETCDCTL_ENDPOINTS: source.endpoints.join(),
  ETCDCTL_CACERT: caPath,
  ETCDCTL_CERT: clientPath,
  ETCDCTL_KEY: clientPath,
  ETCDCTL_USER: source.username,
  ETCDCTL_PASSWORD: source.password,
  ETCDCTL_AUTH_JWT_TOKEN: source.token,
  QUORATECTL_NAMESPACE: source.namespace,
  QUORATECTL_SERVICE_PREFIX: source.servicePrefix,
});

type Variables = Partial<ReturnType<typeof variablesOf>>;

/** Returns the text of `etcd.env`. */
export const formatVariables = (source: Settings, caPath: string | undefined, clientPath: string | undefined): string =>
  Object.entries(variablesOf(source, caPath, clientPath))
    .map(([name, value]) => (value === undefined ? "" : `${name}=${shellQuote(value)}\n`))
    .join("");

/** Returns the values as they are quoted in the file, or undefined if {@link formatVariables} has not written it. */
function parseVariables(text: string): Variables | undefined {
  const lines = text.split(/\r?\n/).filter((line) => line !== "");
  const entries = lines.map((line) => /^(\w+)=(.*)$/s.exec(line)?.slice(1) ?? [""]);
  if (!entries.every(([name]) => Object.hasOwn(variablesOf({ endpoints: [] }), name!))) return undefined;
  const variables: Variables = Object.fromEntries(entries);
  const { ETCDCTL_ENDPOINTS: endpoints, ETCDCTL_CACERT: ca, ETCDCTL_CERT: cert, ETCDCTL_KEY: key } = variables;
  // Only the names count, because the directory may have been moved or mounted elsewhere.
  const names = (path: string | undefined, name: string): boolean =>
    path === undefined || basename(unquoted(path)) === name;
  const isExport = endpoints !== undefined && cert === key && names(ca, "ca.pem") && names(cert, "client.pem");
  return isExport ? variables : undefined;
}

/** Removes the enclosing quotes. That is enough for URLs, tokens and the names of our files, which need no escapes. */
const unquoted = (word: string): string => word.replace(/^\$?'(.*)'$/s, "$1");

/** Returns the user that a JWT names. Another token identifies only itself. */
function userOfToken(token: string): string {
  try {
    const { username } = decodeJwt(token);
    return typeof username === "string" ? username : token;
  } catch (error) {
    if (error instanceof errors.JWTInvalid) return token;
    throw error;
  }
}

/** Returns the user as {@link shellQuote} writes it. As on the server, a login takes precedence over a certificate. */
function userOf(variables: Variables, certificate: X509Certificate | undefined): string | undefined {
  const { ETCDCTL_USER: user, ETCDCTL_AUTH_JWT_TOKEN: token } = variables;
  const name =
    token === undefined ? certificate && certificateNames(certificate).commonName : userOfToken(unquoted(token));
  return user ?? (name === undefined ? undefined : shellQuote(name));
}

const notOurs = "it is not part of an export";

function parseCertificate(path: string, text: string): X509Certificate {
  try {
    return new X509Certificate(text);
  } catch (cause) {
    throw cannotReplace(path, "it contains no certificate", cause);
  }
}

/** What a run is going to export. */
export interface Export {
  readonly source: Settings;
  readonly ca: readonly X509Certificate[];
  readonly certificate: X509Certificate | undefined;
}

function isSameCluster(old: Variables, previous: X509Certificate | undefined, { source, ca, certificate }: Export) {
  const endpoints = unquoted(old.ETCDCTL_ENDPOINTS!).split(",");
  if (source.endpoints.some((endpoint) => endpoints.includes(endpoint))) return true;
  // The members may have moved. A managed CA belongs to one cluster, whereas any other may serve several.
  const isManaged = certificate !== undefined && renewalTtlMsOf(certificate) !== undefined;
  return isManaged && ca.some(({ publicKey }) => previous?.verify(publicKey));
}

/**
 * Checks that `dir` is free for an export, or holds one of the same user, namespace and cluster.
 *
 * @returns The certificate that it holds.
 * @throws CommandError if the export would replace any other file.
 */
export async function checkExportDirectory(dir: string, next: Export): Promise<X509Certificate | undefined> {
  const { caPath, clientPath, envPath } = exportPathsIn(dir);
  const [env, ca, client] = await Promise.all([envPath, caPath, clientPath].map(readOutputFile));
  const old = env === undefined ? undefined : parseVariables(env);
  if (old === undefined) {
    const foreign = [envPath, caPath, clientPath].find((_, index) => [env, ca, client][index] !== undefined);
    if (foreign !== undefined) throw cannotReplace(foreign, notOurs);
    return undefined;
  }
  const previous = client === undefined ? undefined : parseCertificate(clientPath, client);
  const wanted = parseVariables(formatVariables(next.source, undefined, undefined))!;
  const [oldUser, user] = [
    userOf(old, old.ETCDCTL_CERT === undefined ? undefined : previous),
    userOf(wanted, next.certificate),
  ];
  // An interrupted run has written the variables, but not the certificate that names their user.
  const isUnfinished = oldUser === undefined && old.ETCDCTL_CERT !== undefined;
  const refuse = (whose: string) => cannotReplace(`the export in ${dir}`, `it is that of ${whose}`);
  // The user of an opaque token is a secret.
  if (oldUser !== user && !isUnfinished)
    throw refuse(oldUser === undefined || old.ETCDCTL_AUTH_JWT_TOKEN ? "another user" : `the user ${oldUser}`);
  if (old.QUORATECTL_NAMESPACE !== wanted.QUORATECTL_NAMESPACE) throw refuse("another namespace");
  if (!isSameCluster(old, previous, next)) throw refuse(`the cluster at ${old.ETCDCTL_ENDPOINTS}`);
  // A file that the variables do not name was added by hand, or is left from credentials of another kind.
  if (ca !== undefined && old.ETCDCTL_CACERT === undefined && next.ca.length > 0) throw cannotReplace(caPath, notOurs);
  const isOtherSubject = previous && next.certificate && userOf({}, previous) !== userOf({}, next.certificate);
  if (isOtherSubject && old.ETCDCTL_CERT === undefined) throw cannotReplace(clientPath, notOurs);
  return previous;
}
