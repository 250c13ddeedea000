// The certificates that a CRL file revokes, directly or through the CA that issued them.
import type { X509Certificate } from "node:crypto";
import type { TLSSocket } from "node:tls";
import { startThread } from "../../../lib/process/system-thread.ts";
import { authoritiesOf, isIssuedBy, issuerKey, normalizeSerial } from "./certificate.ts";
import type { CrlResult, ParsedCrl } from "./crl-worker.ts";
import type { CertificateProblem } from "./rejection.ts";

export class Revocations {
  readonly #lists: readonly ParsedCrl[];
  /** Revoked certificates of the CA file. A client need not send these, so its chain alone does not show them. */
  readonly #authorities = new Set<X509Certificate>();

  /**
   * @param crl One CRL in DER, or any number in PEM.
   * @param ca The trusted CA certificates in PEM.
   * @throws Error if `crl` contains no CRL, or either argument is malformed.
   */
  static async load(crl: Buffer, ca: Buffer | undefined): Promise<Revocations> {
    const result = await parseCrl(crl);
    if ("error" in result) throw new Error(`failed to parse the CRL file: ${result.error}`);
    return new Revocations(result.lists, ca);
  }

  private constructor(lists: readonly ParsedCrl[], ca: Buffer | undefined) {
    this.#lists = lists;
    const authorities = authoritiesOf(ca);
    for (const authority of authorities) if (this.#isListed(authority)) this.#authorities.add(authority);
    // The iteration also visits the entries that it adds.
    for (const revoked of this.#authorities) {
      for (const authority of authorities) if (isIssuedBy(authority, revoked)) this.#authorities.add(authority);
    }
  }

  /** Returns a problem if any certificate of `chain` is revoked, or was issued by a revoked CA of the CA file. */
  check(chain: readonly X509Certificate[]): CertificateProblem | undefined {
    const authorities = [...this.#authorities];
    const revoked =
      chain.find((certificate) => this.#isListed(certificate)) ??
      authorities.find((authority) => chain.some((certificate) => isIssuedBy(certificate, authority)));
    return revoked === undefined ? undefined : { kind: "revoked", serial: normalizeSerial(revoked.serialNumber) };
  }

  #isListed(certificate: X509Certificate): boolean {
    const serial = normalizeSerial(certificate.serialNumber);
    return this.#lists.some(({ issuer, serials }) => {
      if (!serials.has(serial)) return false;
      const name = certificate.toLegacyObject().issuer;
      // Fail closed: if either name cannot be decoded, the serial number alone decides.
      return issuer === undefined || name === undefined || issuer === issuerKey(Object.values(name).flat() as string[]);
    });
  }
}

/**
 * Returns the certificates that the peer sent, leaf first. `getPeerCertificate(true)` is not safe here: it links
 * certificates by name, so a namesake can hide the CA that verified the handshake.
 */
export function presentedCertificates(socket: TLSSocket): X509Certificate[] {
  const chain: X509Certificate[] = [];
  for (let next = socket.getPeerX509Certificate(); next !== undefined; next = next.issuerCertificate) chain.push(next);
  return chain;
}

/** Recently parsed files, newest first. Every outgoing peer connection loads the CRL file, which rarely changes. */
let cache: readonly { readonly file: Buffer; readonly result: Promise<CrlResult> }[] = [];
const maxCachedFiles = 4;

function parseCrl(file: Buffer): Promise<CrlResult> {
  const cached = cache.find((entry) => entry.file.equals(file));
  if (cached !== undefined) return cached.result;
  const result = new Promise<CrlResult>((resolve, reject) => {
    startThread(import.meta.url, "crl-worker", { workerData: file })
      .once("message", resolve)
      .once("error", reject);
  });
  cache = [{ file, result }, ...cache].slice(0, maxCachedFiles);
  // A worker failure may be transient, unlike a parse error.
  result.catch(() => {
    cache = cache.filter((entry) => entry.result !== result);
  });
  return result;
}
