// Reads a certificate and its private key, and checks that they belong together.
import { createPrivateKey, X509Certificate } from "node:crypto";
import { decodePem } from "./pem.ts";

/** A certificate chain and its private key, in PEM. */
export interface KeyPair<Pem = string | Buffer> {
  readonly cert: Pem;
  readonly key: Pem;
}

export interface KeyPairReader {
  readFile(path: string): Uint8Array;
  /** Runs a step that concerns one of the files, and adds to its error how the user named that file. */
  naming(file: keyof KeyPair, path: string, step: () => Buffer): Buffer;
}

/** @throws The errors of `naming`, if a file is unreadable or has other content. */
export function readKeyPair(certFile: string, keyFile: string, { readFile, naming }: KeyPairReader): KeyPair<Buffer> {
  const cert = naming("cert", certFile, () => decodePem(readFile(certFile), "certificate"));
  const key = naming("key", keyFile, () => {
    // A file that holds both is read once: it may be replaced between two reads.
    const pem = decodePem(keyFile === certFile ? cert : readFile(keyFile), "private key");
    if (/^(-----BEGIN |Proc-Type: 4,)ENCRYPTED/m.test(pem.toString()))
      throw new Error("the key is encrypted; decrypt it with openssl pkey");
    if (!new X509Certificate(cert).checkPrivateKey(createPrivateKey(pem)))
      throw new Error(`it is not the key of the first certificate in ${certFile}`);
    return pem;
  });
  return { cert, key };
}
