// The certificate of a command that serves TLS: --cert-file and --key-file.

import { X509Certificate } from "node:crypto";
import { statSync } from "node:fs";
import { createSecureContext } from "node:tls";
import type { KeyPair } from "../../../lib/net/key-pair.ts";
import type { KeyPairSource } from "../../../lib/net/system-https.ts";
import { badArguments } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { readKeyPairFiles } from "../client/read-input.ts";

/** The extended key usage of a TLS server (RFC 5280, section 4.2.1.12). */
const serverAuth = "1.3.6.1.5.5.7.3.1";

/**
 * Returns undefined if neither flag is set. The files are read again when they change, because a sidecar outlives the
 * member's certificate. While they are unusable, as between the replacement of the two, the previous pair stays in use.
 */
export function readListenerTls(context: Pick<CommandContext, "flags" | "warn">): KeyPairSource | undefined {
  const [certFile, keyFile] = [context.flags.string("cert-file"), context.flags.string("key-file")];
  if ((certFile === "") !== (keyFile === "")) throw badArguments("--cert-file and --key-file must be set together");
  if (certFile === "") return undefined;
  const read = (): KeyPair => {
    const pair = readKeyPairFiles(certFile, keyFile);
    try {
      createSecureContext(pair);
      // Otherwise only the clients would report this mistake.
      if (new X509Certificate(pair.cert).keyUsage?.includes(serverAuth) === false)
        throw new Error("it is not for servers");
    } catch (error) {
      throw badArguments(`failed to load the certificate ${certFile}: ${(error as Error).message}`);
    }
    return pair;
  };
  const versionOf = (): string => `${fileVersion(certFile)} ${fileVersion(keyFile)}`;
  let [version, current] = [versionOf(), read()];
  // A pipe, such as `<(...)`, can be read only once.
  if (![certFile, keyFile].every((path) => statSync(path).isFile())) return () => current;
  return () => {
    const previous = version;
    version = versionOf();
    try {
      if (version !== previous) current = read();
    } catch (error) {
      context.warn(`${(error as Error).message}; the previous certificate stays in use`);
    }
    return current;
  };
}

function fileVersion(path: string): string {
  try {
    const { ino, ctimeNs, size } = statSync(path, { bigint: true });
    return `${ino}:${ctimeNs}:${size}`;
  } catch {
    // Reading the file reports the cause.
    return "unreadable";
  }
}
