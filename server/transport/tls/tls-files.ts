// Reads the certificate, key and CA files of a member. An error names the flag and the file.
import { readFileSync } from "node:fs";
import { type KeyPair, readKeyPair } from "../../../lib/net/key-pair.ts";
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
export const loadKeyPair = (prefix: string, certFile: string, keyFile: string): KeyPair<Buffer> =>
  readKeyPair(certFile, keyFile, {
    readFile: (path) => readFileSync(path),
    naming: (file, path, step) => loading(`${prefix}${file}-file`, path, step),
  });
