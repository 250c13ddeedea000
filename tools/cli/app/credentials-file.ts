// The context file of an application: which credentials it gets, and which existing ones stay.

import { randomBytes, X509Certificate } from "node:crypto";
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import type { CertificateInfo } from "../../../proto/gen/quoratepb/certificate.ts";
import { firstIssuedMsOf } from "../../../proto/renewable-certificate.ts";
import { listEndpoints } from "../../../sdk/connection/address.ts";
import { type Context, type ContextFile, endpointsIn, readContext } from "../../../sdk/context.ts";
import { readTls as loadTls, rpcMethods } from "../../../sdk/for-recipes.ts";
import type { Client } from "../../../sdk/index.ts";
import { defaultServicePrefix } from "../../../sdk/internal/service-prefix.ts";
import { PkiDir } from "../../../server/pki/pki-dir.ts";
import { caFileOf } from "../../../server/pki/pki-paths.ts";
import { certificateNames } from "../../../server/transport/tls/certificate.ts";
import { ignoreCodes } from "../../diagnostics/client-errors.ts";
import { certificateList } from "../../diagnostics/credentials.ts";
import { badArguments, CommandError } from "../client/command-error.ts";
import { readTls } from "../client/connect.ts";
import type { CommandContext } from "../client/context.ts";
import { checkWritable } from "../client/output-file.ts";
import { checkCertificateRequest, issueCertificate, minRenewableTtlMs } from "../credentials/certificates.ts";
import { pkiDirOf } from "../credentials/local-credentials.ts";
import { revokeAllOf } from "../credentials/revocation.ts";
import { flag } from "../flag.ts";
import {
  type Destination,
  deletePendingFile,
  deliver,
  fileNameOf,
  pendingPathOf,
  writePendingFile,
} from "./pending-file.ts";

export const ttlFlag = flag.duration(
  "ttl",
  "Lifetime of the certificate and of each renewal; an application keeps its lifetime",
  "2160h",
);

export const fileFlags = [
  flag.string(
    "output",
    "File for the credentials, or - for stdout; defaults to <name>.context.json, after the namespace",
    "",
    { short: "o" },
  ),
  ttlFlag,
];

export interface FileRequest extends Destination {
  readonly hasUser: boolean;
  /** Whether the user has its role, so that its credentials may be in use. */
  readonly hasRole: boolean;
  /** False if there is only a pending file to take care of. */
  readonly isRequired: boolean;
  /** Set to replace the credentials, even if the file has working ones. */
  readonly isReissue?: true;
}

export interface PreparedFile {
  /** Whether the existing credentials stay, and no file is written. */
  readonly isKept: boolean;
  /** The password that the user must be given before the file is delivered. */
  readonly newPassword?: string | undefined;
  /** Issues the credentials and writes the pending file. Returns the function that delivers it. */
  stage(): Promise<() => Promise<void>>;
}

export const generatePassword = (): string => randomBytes(24).toString("base64url");

/** Returns undefined for stdout. */
export function outputPathOf({ flags }: CommandContext, user: string): string | undefined {
  const out = flags.string("output") || fileNameOf(user);
  return out === "-" ? undefined : resolve(out);
}

export async function hasManagedCertificates(client: Client): Promise<boolean> {
  const response = await client.raw.call(certificateList, {}).catch(ignoreCodes("UNIMPLEMENTED"));
  return response?.hasManagedCertificates === true;
}

const isUsable = (record: CertificateInfo): boolean =>
  record.isRenewable && !record.isRevoked && !record.isCaReplaced && record.expiresMs > Date.now();

/** Whether the cluster manages certificates, and `user` has no renewable one that still works. */
export async function lacksCertificate(client: Client, user: string): Promise<boolean> {
  const response = await client.raw.call(certificateList, { user }).catch(ignoreCodes("UNIMPLEMENTED"));
  const isOwnAndUsable = (record: CertificateInfo): boolean => record.user === user && isUsable(record);
  return response?.hasManagedCertificates === true && !response.certificates.some(isOwnAndUsable);
}

const textOf = (contents: ContextFile): string => `${JSON.stringify(contents, null, 2)}\n`;

const foreignFile = (user: string, { path }: Context): CommandError =>
  new CommandError(`failed to use ${path}: it is not the file of ${user} in this cluster; delete it, or set --output`);

/** What is known before the kind of credentials matters. */
interface Situation {
  readonly request: FileRequest;
  /** The fields of a new file, without credentials. */
  readonly common: ContextFile;
  readonly old: Context | undefined;
  readonly pending: Context | undefined;
}

/**
 * Decides what the file gets, and changes nothing.
 *
 * @throws CommandError if it cannot be issued or written, or if a file exists that is not this user's in this cluster.
 */
export async function prepareFile(
  context: CommandContext,
  client: Client,
  request: FileRequest,
): Promise<PreparedFile> {
  const { flags, namespace } = context;
  const own = await loadTls(readTls(flags, ""));
  const isTls = own !== undefined || !flags.boolean("insecure-transport");
  const endpoints = listEndpoints(await context.endpoints(), isTls);
  const setting = flags.string("service-prefix");
  const servicePrefix = setting === defaultServicePrefix ? undefined : setting;
  const common = {
    version: 1,
    endpoints,
    ...(namespace && { namespace }),
    ...(servicePrefix && { servicePrefix }),
  } as const;
  const [old, pending] = [request.path, pendingPathOf(request)].map((path) =>
    path !== undefined && existsSync(path) ? readContext(path, {}) : undefined,
  );
  const situation = { request, common, old, pending };
  const dirPath = pkiDirOf(flags, context.io.environment);
  // The directory may belong to another cluster than the flags name.
  if (dirPath !== undefined && flags.string("cacert") === caFileOf(dirPath, "client"))
    return prepareCertificate(context, client, new PkiDir(dirPath), situation);
  if (await hasManagedCertificates(client)) {
    throw new CommandError(
      `failed to issue the certificate of ${request.user}: it needs the CA key; run this command on a member, without a context`,
    );
  }
  if (flags.isSet("ttl")) throw badArguments("--ttl requires a cluster with managed certificates");
  return preparePassword(context, client, own, situation);
}

/** Whether a login fails for its password. While auth is disabled, the cluster does not tell. */
async function isRejected(client: Client, name: string, password: string): Promise<boolean> {
  if (!(await client.auth.status()).isEnabled) return false;
  const login = client.raw.call(rpcMethods.auth.authenticate, { name, password });
  return (await login.catch(ignoreCodes("AUTH_FAILED"))) === undefined;
}

/** Returns the pending file, unless the user's password has been set to another one or must be replaced. */
async function resumableOf(client: Client, { request, pending }: Situation): Promise<Context | undefined> {
  // A user that does not exist may have been deleted because its password had leaked.
  if (pending?.password === undefined || !request.hasUser || request.isReissue) return undefined;
  // Setting a stale password would undo a revocation, or lock out the holder of a later file.
  return request.hasRole && (await isRejected(client, request.user, pending.password)) ? undefined : pending;
}

async function preparePassword(
  context: CommandContext,
  client: Client,
  own: Awaited<ReturnType<typeof loadTls>>,
  situation: Situation,
): Promise<PreparedFile> {
  const { request, common, old, pending } = situation;
  const { user } = request;
  for (const file of [old, pending]) {
    if (file && (file.username !== user || !common.endpoints.some((endpoint) => endpointsIn(file, [endpoint]))))
      throw foreignFile(user, file);
  }
  const prepared = (contents: ContextFile, newPassword?: string): PreparedFile => {
    if (request.path !== undefined) checkWritable(request.path);
    const stage = async () => {
      if (own?.cert !== undefined && contents.tls?.cert === undefined)
        context.warn(
          `The file of ${user} has no client certificate. Add one with \`quorate context set FILE --cert --key\`.`,
        );
      await writePendingFile(request, textOf(contents)).catch((error: Error) => {
        // Stdout is the choice for a container that cannot write a file.
        if (request.path !== undefined) throw error;
        context.warn(`${error.message}; continuing without it. If this command is interrupted, run app reissue.`);
      });
      return () => deliver(context, request, textOf(contents));
    };
    return { isKept: false, newPassword, stage };
  };
  const { servicePrefix } = common;
  // The application must use the prefix that its role grants.
  const updated = ({ name: _name, path: _path, servicePrefix: _previous, ...kept }: Context): ContextFile => ({
    ...kept,
    ...(servicePrefix && { servicePrefix }),
  });
  const resumed = await resumableOf(client, situation);
  if (resumed !== undefined) return prepared(updated(resumed), resumed.password);
  if (request.hasUser && !request.isReissue) {
    if (old !== undefined && old.servicePrefix !== servicePrefix) return prepared(updated(old));
    if (old !== undefined || !request.isRequired)
      return { isKept: true, stage: async () => () => deletePendingFile(request) };
    throw new CommandError(
      `failed to write the credentials of ${user}: its password cannot be read. Set --output to where its file is, or run app reissue first`,
    );
  }
  const password = generatePassword();
  if (old !== undefined) return prepared({ ...updated(old), password }, password);
  const ca = [own?.ca ?? []]
    .flat()
    .map((pem) => Buffer.from(pem))
    .join("");
  return prepared({ ...common, ...(ca && { tls: { ca } }), username: user, password }, password);
}

async function prepareCertificate(
  context: CommandContext,
  client: Client,
  dir: PkiDir,
  { request, common, old, pending }: Situation,
): Promise<PreparedFile> {
  const { user, path, hasUser } = request;
  const { certificates } = await client.raw.call(certificateList, { user });
  const records = certificates.filter((record) => record.user === user);
  const recordOf = (file: Context): CertificateInfo | undefined => {
    const held = file.tls?.cert === undefined ? undefined : new X509Certificate(file.tls.cert);
    const isTrusted =
      held &&
      certificateNames(held).commonName === user &&
      dir.trusted("client").some((ca) => held.verify(ca.publicKey));
    // Only its record identifies a certificate from a replaced CA.
    const record = records.find(({ serialNumber }) => serialNumber === held?.serialNumber);
    if (!isTrusted && record === undefined) throw foreignFile(user, file);
    return record;
  };
  const [, pendingRecord] = [old, pending].map((file) => file && recordOf(file));
  const isResumed = hasUser && !request.isReissue && pendingRecord !== undefined && isUsable(pendingRecord);
  const ttlMs = hasUser && !context.flags.isSet("ttl") ? latestTtlMsOf(records) : undefined;
  checkCertificateRequest(dir, user, true, ttlMs ?? context.flags.durationMs("ttl"));
  if (path !== undefined) checkWritable(path);
  const stage = async () => {
    // A user that was deleted before the cluster could store revocations has left valid certificates.
    if (!hasUser && records.some(({ isRevoked }) => !isRevoked)) {
      await revokeAllOf(context, user);
      context.warn(`Revoked the earlier certificates of ${user}.`);
    }
    let text = "";
    const keep = async (tls: NonNullable<ContextFile["tls"]>): Promise<void> => {
      text = textOf({ ...common, tls });
      // Stdout needs no pending file, because each run prints another certificate. A container may be unable to write one.
      if (path !== undefined) await writePendingFile(request, text);
    };
    if (isResumed) await keep(pending!.tls!);
    else await issueCertificate(context, dir, user, true, ttlMs, keep);
    return () => deliver(context, request, text);
  };
  return { isKept: false, stage };
}

/** Returns the lifetime of the renewable certificate that was issued or renewed last. */
function latestTtlMsOf(records: readonly CertificateInfo[]): number | undefined {
  const [latest] = records.filter(({ isRenewable }) => isRenewable).sort((a, b) => Number(b.issuedMs - a.issuedMs));
  if (latest === undefined) return undefined;
  // The record's time is from the member's clock, whereas the CLI has used its own for the expiry and the serial number.
  const signedMs = (latest.renewedBy === "" && firstIssuedMsOf(latest.serialNumber)) || Number(latest.issuedMs);
  // An expiry is rounded down to whole seconds.
  const ttlMs = Math.ceil((Number(latest.expiresMs) - signedMs) / 1000) * 1000;
  return ttlMs < minRenewableTtlMs ? undefined : ttlMs;
}
