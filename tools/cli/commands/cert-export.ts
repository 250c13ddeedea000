// `cert export`: the PEM files and variables with which etcd's clients use the credentials of a context file.
import { createPrivateKey, type X509Certificate } from "node:crypto";
import { resolve } from "node:path";
import { shellQuote } from "../../../lib/text/shell-quote.ts";
import { renewalTtlMsOf } from "../../../proto/renewable-certificate.ts";
import { type Context, readContext } from "../../../sdk/context.ts";
import { readTls } from "../../../sdk/for-recipes.ts";
import { parseCertificates, writePrivateFile } from "../../../server/pki/pki-dir.ts";
import { certificateNames } from "../../../server/transport/tls/certificate.ts";
import { keyPem } from "../../../server/transport/tls/x509-library.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError, exitStatus } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { checkWritable, readOutputFile } from "../client/output-file.ts";
import { expiryOf } from "../credentials/certificates.ts";
import { checkExportDirectory, exportPathsIn, formatVariables } from "../credentials/export-directory.ts";
import { markedCertificateOf } from "../credentials/exported-certificate.ts";
import { checkOutputFormat, lines, print } from "../printers/report.ts";

type Pem = string | Uint8Array;

const joinPems = (pems: readonly Pem[]): string =>
  pems.map((pem) => `${Buffer.from(pem).toString().trim()}\n`).join("");

/** Leaves a current file alone, because a program may restart when its files change. Returns whether it has written. */
async function update(path: string, text: string): Promise<boolean> {
  if ((await readOutputFile(path)) === text) return false;
  await writePrivateFile(path, text).catch((cause: Error) => {
    throw new CommandError(`failed to write ${path}: ${cause.message}`, exitStatus.io, { cause });
  });
  return true;
}

/** Returns the certificate to export, followed by its issuers if the context has them. Only a renewable one can be marked. */
async function chainOf(
  context: CommandContext,
  source: Context,
  chain: X509Certificate[],
  previous: X509Certificate | undefined,
): Promise<X509Certificate[]> {
  if (renewalTtlMsOf(chain[0]!) !== undefined) return [await markedCertificateOf(context, source, previous)];
  const httpIdentity = source.username ?? source.token ?? certificateNames(chain[0]!).hasHttpMark;
  if (httpIdentity === undefined)
    context.warn("The certificate is not renewable, so it is exported as it is, and the HTTP APIs will ignore it.");
  return chain;
}

/** One file, so that a new key and its certificate take effect together. `key` may come with a copy of the original certificate. */
const clientPemOf = (chain: readonly X509Certificate[], key: Pem): string =>
  joinPems([...chain.map(String), keyPem(createPrivateKey(Buffer.from(key)))]);

export const exportCommand: Command = {
  name: "cert export",
  usage: "<file> <dir>",
  summary: "Writes the credentials of an application as PEM files and variables for etcd's clients, and renews them",
  details:
    "<file> is from `app create`. <dir> gets ca.pem, client.pem with the certificate and its key, and etcd.env, all readable only " +
    "by you. The certificate is marked, so that it also identifies its user on the HTTP APIs; do not give it to a proxy. " +
    "Run the command on the application's machine, before each start and daily. After half of the lifetime, it renews " +
    "the certificate in <file> and <dir>. If <file> has a password instead, etcd.env gets it. It replaces only an export " +
    "of the same user, namespace and cluster.\n\n" +
    "Example: quorate cert export shop.context.json shop-etcd",
  async run(context) {
    const [file = "", dir = ""] = context.args;
    if (context.args.length !== 2 || file === "" || dir === "")
      throw badArguments("cert export takes a credentials file and a directory");
    checkOutputFormat(context);
    const source = readContext(resolve(file), {});
    const { caPath, clientPath, envPath } = exportPathsIn(resolve(dir));
    for (const path of [caPath, clientPath, envPath]) checkWritable(path);
    const { ca: trusted, cert, key, serverName } = (await readTls(source.tls)) ?? {};
    const own = cert === undefined ? undefined : parseCertificates(Buffer.from(cert));
    const cas = [trusted ?? []].flat().flatMap((pem) => parseCertificates(Buffer.from(pem)));
    const previous = await checkExportDirectory(resolve(dir), { source, ca: cas, certificate: own?.[0] });
    if (serverName !== undefined) context.warn(`No variable holds the server name; set ${serverName} in the client.`);
    const chain = own && (await chainOf(context, source, own, previous));
    // A renewal may have brought an extended CA certificate.
    const ca = (await readTls(source.tls))?.ca;
    const changes = [
      // This is first, because it marks the other files as ours.
      await update(envPath, formatVariables(source, ca ? caPath : undefined, chain ? clientPath : undefined)),
      ca !== undefined && (await update(caPath, joinPems([ca].flat()))),
      chain !== undefined && (await update(clientPath, clientPemOf(chain, key!))),
    ];
    const isChanged = changes.includes(true);
    const expires = chain === undefined ? null : expiryOf(chain[0]!);
    await print(context, { envFile: envPath, expires, isChanged }, () =>
      lines([
        isChanged ? `Wrote the files in ${dir}.` : `The files in ${dir} are current.`,
        ...(expires === null ? [] : [`The certificate expires at ${expires}.`]),
        "To set the variables in a shell, run:",
        "",
        `  set -a && . ${shellQuote(envPath)} && set +a`,
      ]),
    );
  },
};
