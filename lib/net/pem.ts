// Checks that a file holds what its option asks for. OpenSSL ignores a CA file that does not, and its errors for the
// other files name neither the file nor the cause.
import { X509Certificate } from "node:crypto";
import { decodeLossily } from "../text/decode.ts";

export type PemKind = "certificate" | "private key";

const labels: { readonly [Kind in PemKind]: RegExp } = {
  certificate: /^-----BEGIN (TRUSTED |X509 )?CERTIFICATE-----/m,
  "private key": /^-----BEGIN ([A-Z]+ )?PRIVATE KEY-----/m,
};

/**
 * Returns the content of a PEM file as UTF-8. The text around the blocks has no meaning, so it may have any encoding.
 *
 * @throws TypeError if the file has no block of that kind. The caller adds the name of the file to the message.
 */
export function decodePem(bytes: Uint8Array, kind: PemKind): Buffer {
  const text = decodeLossily(bytes);
  if (!labels[kind].test(text)) throw new TypeError(`expected a ${kind} in PEM format, but ${describe(text, kind)}`);
  if (kind === "certificate") checkFirstCertificate(text);
  return Buffer.from(text);
}

function describe(text: string, kind: PemKind): string {
  if (text.trim() === "") return "it is empty";
  const label = /^-----BEGIN ([A-Z\d ]{1,40})-----/m.exec(text)?.[1];
  if (label !== undefined) return `its first block is of the type ${label}`;
  if (text.includes("-----BEGIN ")) return "its BEGIN line is indented or quoted";
  return `it has no BEGIN line; convert DER with openssl ${kind === "certificate" ? "x509" : "pkey"} -inform der`;
}

function checkFirstCertificate(text: string): void {
  try {
    new X509Certificate(text);
  } catch (cause) {
    throw new TypeError("its first certificate is damaged or incomplete; copy the file again", { cause });
  }
}
