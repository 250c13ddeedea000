// The user that a client's credentials name. Only the server can tell whether they are valid.

import { X509Certificate } from "node:crypto";
import { parseFields } from "../../lib/text/json-fields.ts";
import { readTls } from "../connection/tls-source.ts";
import type { ClientOptions } from "../options.ts";

/** As on the server, a login takes precedence over a certificate. A token names its user only if it is a JWT. */
export async function readStatedUser({ credentials, token, tls, logger }: ClientOptions): Promise<string | undefined> {
  if (credentials !== undefined) return credentials.username;
  if (token !== undefined) {
    const { username } = parseFields(Buffer.from(token.split(".")[1] ?? "", "base64url").toString());
    return typeof username === "string" ? username : undefined;
  }
  const cert = (await readTls(tls, { logger }))?.cert;
  if (!cert) return undefined;
  // A repeated attribute is an array.
  return [new X509Certificate(cert).toLegacyObject().subject?.CN ?? []].flat().at(-1);
}
