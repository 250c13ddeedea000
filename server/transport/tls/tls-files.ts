// Reads the certificate, key and CA files of a member. An error names the flag and the file.
import { createPrivateKey, X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { decodePem } from "../../../lib/net/pem.ts";

function loading<Result>(flag: string, path: string, load: () => Result): Result {
  try {
    return load();
  } catch (cause) {
    throw new Error(`failed to load --${flag} ${path}: ${(cause as Error).message}`, { cause });
  }
}

/** @param prefix Precedes `trusted-ca-file` in the name of the flag. */
export const loadAuthorities = (prefix: string, path: string): Buffer =>
  loading(`${prefix}trusted-ca-file`, path, () => decodePem(readFileSync(path), "certificate"));

/** @param prefix Precedes `cert-file` and `key-file` in the names of the flags. */
export function loadKeyPair(
  prefix: string,
  certFile: string,
  keyFile: string,
): { readonly cert: Buffer; readonly key: Buffer } {
  const cert = loading(`${prefix}cert-file`, certFile, () => decodePem(readFileSync(certFile), "certificate"));
  return loading(`${prefix}key-file`, keyFile, () => {
    // If one file holds the certificate and the key, read it once: it may be replaced between two reads.
    const key = decodePem(keyFile === certFile ? cert : readFileSync(keyFile), "private key");
    if (/^(-----BEGIN |Proc-Type: 4,)ENCRYPTED/m.test(key.toString())) {
      throw new Error("the key is encrypted; decrypt it with openssl pkey");
    }
    if (!new X509Certificate(cert).checkPrivateKey(createPrivateKey(key))) {
      throw new Error(`it is not the key of the first certificate in ${certFile}`);
    }
    return { cert, key };
  });
}
