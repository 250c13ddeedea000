// The context file that `app create` and `app reissue` write for an application.

import { randomBytes, X509Certificate } from "node:crypto";
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import type { CertificateInfo } from "../../../proto/gen/quoratepb/certificate.ts";
import { listEndpoints } from "../../../sdk/connection/address.ts";
import { type Context, type ContextFile, endpointsIn, readContext } from "../../../sdk/context.ts";
import type { Client } from "../../../sdk/index.ts";
import { firstIssuedMsOf } from "../../../sdk/internal/renewable-certificate.ts";
import { defaultServicePrefix } from "../../../sdk/internal/service-prefix.ts";
import { readTls as loadTls } from "../../../sdk/internal.ts";
import { PkiDir, writePrivateFile } from "../../../server/pki/pki-dir.ts";
import { caFileOf } from "../../../server/pki/pki-paths.ts";
import { certificateNames } from "../../../server/transport/tls/certificate.ts";
import { ignoreCodes } from "../../diagnostics/client-errors.ts";
import { certificateList } from "../../diagnostics/credentials.ts";
import { badArguments, CommandError, exitStatus } from "../client/command-error.ts";
import { readTls } from "../client/connect.ts";
import type { CommandContext } from "../client/context.ts";
import { checkWritable } from "../client/output-file.ts";
import { flag } from "../flag.ts";
import { checkCertificateRequest, issueCertificate, minRenewableTtlMs } from "../credentials/certificates.ts";
import { pkiDirOf } from "../credentials/local-credentials.ts";
import { revokeAllOf } from "../credentials/revocation.ts";

export const fileFlags = [
  flag.string(
    "output",
    "File for the credentials, or - for stdout; defaults to <name>.context.json, after the namespace",
    "",
    { short: "o" },
  ),
  flag.duration("ttl", "Lifetime of the certificate and of each renewal; an application keeps its lifetime", "2160h"),
];

export interface FileRequest {
  readonly user: string;
  /** Undefined for stdout. */
  readonly path: string | undefined;
  readonly hasUser: boolean;
  /** If set, the password of an existing user is replaced once this resolves. Otherwise the file must have it. */
  readonly confirmNewPassword?: () => Promise<void>;
}

export interface AppFile {
  /** Undefined if the existing file needs no change. */
  readonly contents: ContextFile | undefined;
  /** The password that the user must be given, if the file has a new one. */
  readonly newPassword?: string;
}

export const generatePassword = (): string => randomBytes(24).toString("base64url");

/** Returns undefined for stdout. */
export function outputPathOf({ flags }: CommandContext, user: string): string | undefined {
  const out = flags.string("output") || `${encodeURIComponent(user.replaceAll("/", "-"))}.context.json`;
  return out === "-" ? undefined : resolve(out);
}

export async function hasManagedCertificates(client: Client): Promise<boolean> {
  const response = await client.raw.call(certificateList, {}).catch(ignoreCodes("UNIMPLEMENTED"));
  return response?.hasManagedCertificates === true;
}

/** Whether the cluster manages certificates, and `user` has no renewable one that still works. */
export async function lacksCertificate(client: Client, user: string): Promise<boolean> {
  const response = await client.raw.call(certificateList, { user }).catch(ignoreCodes("UNIMPLEMENTED"));
  const isValid = (record: CertificateInfo): boolean =>
    record.user === user &&
    record.isRenewable &&
    !record.isRevoked &&
    !record.isCaReplaced &&
    record.expiresMs > Date.now();
  return response?.hasManagedCertificates === true && !response.certificates.some(isValid);
}

/** Issues the credentials and writes them. @throws CommandError if a file exists that is not this user's in this cluster. */
export async function writeAppFile(context: CommandContext, client: Client, request: FileRequest): Promise<AppFile> {
  const { path } = request;
  const file = await credentialsOf(context, client, request);
  if (file.contents === undefined) return file;
  const text = `${JSON.stringify(file.contents, null, 2)}\n`;
  if (path === undefined) await context.out.write(text);
  else {
    await writePrivateFile(path, text).catch((cause: Error) => {
      throw new CommandError(`failed to write ${path}: ${cause.message}`, exitStatus.io, { cause });
    });
  }
  return file;
}

const foreignFile = ({ path, user }: FileRequest): CommandError =>
  new CommandError(`failed to use ${path}: it is not the file of ${user} in this cluster; delete it, or set --output`);

async function credentialsOf(context: CommandContext, client: Client, request: FileRequest): Promise<AppFile> {
  const { flags, namespace } = context;
  const { user, path, hasUser } = request;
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
  const old = path !== undefined && existsSync(path) ? readContext(path, {}) : undefined;
  const dirPath = pkiDirOf(flags, context.io.environment);
  // The directory may belong to another cluster than the flags name.
  if (dirPath !== undefined && flags.string("cacert") === caFileOf(dirPath, "client"))
    return { contents: { ...common, tls: await newCertificate(context, client, new PkiDir(dirPath), request, old) } };
  if (await hasManagedCertificates(client)) {
    throw new CommandError(
      "failed to issue the certificate: it needs the CA key; run this command on a member, without a context",
    );
  }
  if (flags.isSet("ttl")) throw badArguments("--ttl requires a cluster with managed certificates");
  if (old !== undefined && (old.username !== user || !endpoints.some((endpoint) => endpointsIn(old, [endpoint]))))
    throw foreignFile(request);
  // A user that does not exist may have been deleted because the password in the file had leaked.
  const keepsPassword = hasUser && request.confirmNewPassword === undefined;
  await request.confirmNewPassword?.();
  if (old !== undefined) {
    if (keepsPassword && old.servicePrefix === servicePrefix) return { contents: undefined };
    // The application must use the prefix that its role grants.
    const { name: _name, path: _path, servicePrefix: _previous, ...kept } = old;
    const updated = { ...kept, ...(servicePrefix && { servicePrefix }) };
    if (keepsPassword) return { contents: updated };
    const newPassword = generatePassword();
    return { contents: { ...updated, password: newPassword }, newPassword };
  }
  if (keepsPassword) {
    throw new CommandError(
      `failed to write the credentials of ${user}: its password cannot be read. Set --output to its existing file, or run app reissue first`,
    );
  }
  if (own?.cert !== undefined)
    context.warn("The file has no client certificate. Add one with `quorate context set FILE --cert --key`.");
  const ca = [own?.ca ?? []]
    .flat()
    .map((pem) => Buffer.from(pem))
    .join("");
  const newPassword = generatePassword();
  return { contents: { ...common, ...(ca && { tls: { ca } }), username: user, password: newPassword }, newPassword };
}

async function newCertificate(
  context: CommandContext,
  client: Client,
  dir: PkiDir,
  request: FileRequest,
  old: Context | undefined,
): Promise<{ readonly ca: string; readonly cert: string; readonly key: string }> {
  const { user, hasUser } = request;
  const held = old?.tls?.cert === undefined ? undefined : new X509Certificate(old.tls.cert);
  const { certificates } = await client.raw.call(certificateList, { user });
  const records = certificates.filter((record) => record.user === user);
  const isTrusted =
    held && certificateNames(held).commonName === user && dir.trusted("client").some((ca) => held.verify(ca.publicKey));
  // Only its record identifies a certificate from a replaced CA.
  const isRecorded = records.some(({ serialNumber }) => serialNumber === held?.serialNumber);
  if (old !== undefined && !isTrusted && !isRecorded) throw foreignFile(request);
  const ttlMs = hasUser && !context.flags.isSet("ttl") ? latestTtlMsOf(records) : undefined;
  checkCertificateRequest(dir, user, true, ttlMs ?? context.flags.durationMs("ttl"));
  if (request.path !== undefined) checkWritable(request.path);
  // A user that was deleted before the cluster could store revocations has left valid certificates.
  if (!hasUser && records.some(({ isRevoked }) => !isRevoked)) {
    await revokeAllOf(context, user);
    context.warn(`Revoked the earlier certificates of ${user}.`);
  }
  const { ca, cert, key } = await issueCertificate(context, dir, user, true, ttlMs);
  return { ca, cert, key };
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
