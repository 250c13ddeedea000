// `cert export`: the PEM files and variables with which etcd's clients use the credentials of a context file.
import { createPrivateKey, X509Certificate } from "node:crypto";
import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { type Context, readContext } from "../../../sdk/context.ts";
import { readFileIfExists } from "../../../sdk/internal/atomic-file.ts";
import { renewalTtlMsOf } from "../../../sdk/internal/renewable-certificate.ts";
import { readTls } from "../../../sdk/internal.ts";
import { shellQuote } from "../../../server/lib/shell-quote.ts";
import { parseCertificates, writePrivateFile } from "../../../server/pki/pki-dir.ts";
import { certificateNames } from "../../../server/transport/tls/certificate.ts";
import { keyPem } from "../../../server/transport/tls/x509-library.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError, exitStatus } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { checkWritable } from "../client/output-file.ts";
import { expiryOf } from "../credentials/certificates.ts";
import { markedCertificateOf } from "../credentials/exported-certificate.ts";
import { checkOutputFormat, lines, print } from "../printers/report.ts";

type Pem = string | Uint8Array;

const joinPems = (pems: readonly Pem[]): string =>
  pems.map((pem) => `${Buffer.from(pem).toString().trim()}\n`).join("");

/** Returns the text of a file, or undefined if it does not exist. */
const readOutput = (path: string): Promise<string | undefined> =>
  readFileIfExists(path).catch((cause: Error) => {
    throw new CommandError(`failed to read ${path}: ${cause.message}`, exitStatus.io, { cause });
  });

/** Leaves a current file alone, because a program may restart when its files change. Returns whether it has written. */
async function update(path: string, text: string): Promise<boolean> {
  if ((await readOutput(path)) === text) return false;
  await writePrivateFile(path, text).catch((cause: Error) => {
    throw new CommandError(`failed to write ${path}: ${cause.message}`, exitStatus.io, { cause });
  });
  return true;
}

async function readPrevious(path: string): Promise<X509Certificate | undefined> {
  const text = await readOutput(path);
  try {
    return text === undefined ? undefined : new X509Certificate(text);
  } catch (cause) {
    const message = `failed to replace ${path}: it contains no certificate; delete it, or choose another directory`;
    throw new CommandError(message, exitStatus.io, { cause });
  }
}

/** Returns the certificate to export, followed by its issuers if the context has them. Only a renewable one can be marked. */
async function chainOf(context: CommandContext, source: Context, cert: Pem, path: string): Promise<X509Certificate[]> {
  const previous = await readPrevious(path);
  const chain = parseCertificates(Buffer.from(cert));
  if (renewalTtlMsOf(chain[0]!) !== undefined) return [await markedCertificateOf(context, source, previous)];
  const httpIdentity = source.username ?? source.token ?? certificateNames(chain[0]!).hasHttpMark;
  if (httpIdentity === undefined)
    context.warn("The certificate is not renewable, so it is exported as it is, and the HTTP APIs will ignore it.");
  return chain;
}

/** One file, so that a new key and its certificate take effect together. `key` may come with a copy of the original certificate. */
const clientPemOf = (chain: readonly X509Certificate[], key: Pem): string =>
  joinPems([...chain.map(String), keyPem(createPrivateKey(Buffer.from(key)))]);

/** etcdctl warns of an unknown `ETCDCTL_` variable, so the settings that it lacks have Quorate's prefix. */
function variablesOf(source: Context, caPath: string | undefined, clientPath: string | undefined): string {
  const variables = {
    ETCDCTL_ENDPOINTS: source.endpoints.join(),
    ETCDCTL_CACERT: caPath,
    ETCDCTL_CERT: clientPath,
    ETCDCTL_KEY: clientPath,
    ETCDCTL_USER: source.username,
    ETCDCTL_PASSWORD: source.password,
    ETCDCTL_AUTH_JWT_TOKEN: source.token,
    QUORATECTL_NAMESPACE: source.namespace,
    QUORATECTL_SERVICE_PREFIX: source.servicePrefix,
  };
  return Object.entries(variables)
    .map(([name, value]) => (value === undefined ? "" : `${name}=${shellQuote(value)}\n`))
    .join("");
}

export const exportCommand: Command = {
  name: "cert export",
  usage: "<file> <dir>",
  summary: "Writes the credentials of an application as PEM files and variables for etcd's clients, and renews them",
  details:
    "<file> is from `app create`. <dir> gets ca.pem, client.pem with the certificate and its key, and etcd.env, all readable only " +
    "by you. The certificate is marked, so that it also identifies its user on the HTTP APIs; do not give it to a proxy. " +
    "Run the command on the application's machine, before each start and daily. After half of the lifetime, it renews " +
    "the certificate in <file> and <dir>. If <file> has a password instead, etcd.env gets it.\n\n" +
    "Example: quorate cert export shop.context.json shop-etcd",
  async run(context) {
    const [file = "", dir = ""] = context.args;
    if (context.args.length !== 2 || file === "" || dir === "")
      throw badArguments("cert export takes a credentials file and a directory");
    checkOutputFormat(context);
    const source = readContext(resolve(file), {});
    const pathOf = (name: string): string => join(resolve(dir), name);
    const [caPath, clientPath, envPath] = [pathOf("ca.pem"), pathOf("client.pem"), pathOf("etcd.env")];
    for (const path of [caPath, clientPath, envPath]) checkWritable(path);
    const foreign = existsSync(envPath) ? undefined : [caPath, clientPath].find((path) => existsSync(path));
    if (foreign !== undefined) {
      const remedy = "delete it, or choose another directory";
      throw new CommandError(`failed to replace ${foreign}: it is not part of an export; ${remedy}`, exitStatus.io);
    }
    const { cert, key, serverName } = (await readTls(source.tls)) ?? {};
    if (serverName !== undefined) context.warn(`No variable holds the server name; set ${serverName} in the client.`);
    const chain = cert === undefined ? undefined : await chainOf(context, source, cert, clientPath);
    // A renewal may have brought an extended CA certificate.
    const ca = (await readTls(source.tls))?.ca;
    const changes = [
      // This is first, because it marks the other files as ours.
      await update(envPath, variablesOf(source, ca ? caPath : undefined, chain ? clientPath : undefined)),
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
