// A CA, and one server certificate for all members and proxies of a row.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { createAuthority, signLeaf } from "../../../../server/pki/x509.ts";
import { dayMs, generateKeys, keyPem } from "../../../../server/transport/tls/x509-library.ts";

export interface Certificates {
  readonly caFile: string;
  readonly certFile: string;
  readonly keyFile: string;
  /** Both in one file, for HAProxy. */
  readonly certAndKeyFile: string;
}

export async function writeCertificates(directory: string, hosts: readonly string[]): Promise<Certificates> {
  const authority = await createAuthority("topology", Date.now());
  const { privateKey, publicKey } = generateKeys();
  const certificate = await signLeaf(authority, publicKey, { unit: "member", hosts, ttlMs: dayMs }, Date.now());
  const write = (name: string, text: string): string => {
    writeFileSync(join(directory, name), text);
    return join(directory, name);
  };
  return {
    caFile: write("ca.pem", authority.certificate.toString()),
    certFile: write("cert.pem", certificate),
    keyFile: write("key.pem", keyPem(privateKey)),
    certAndKeyFile: write("cert-and-key.pem", `${certificate}\n${keyPem(privateKey)}`),
  };
}
