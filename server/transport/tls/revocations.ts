// The certificates that a CRL file revokes, directly or through the CA that issued them.
import { X509Certificate } from "node:crypto";
import { certificateNames, pemBlocks, revocationKey, revokedCertificates } from "./certificate.ts";
import type { CertificateProblem } from "./rejection.ts";

export class Revocations {
  readonly #listed: ReadonlySet<string>;
  /** Revoked certificates of the CA file. A client need not send these, so its chain alone does not show them. */
  readonly #authorities = new Set<X509Certificate>();

  /**
   * @param crl One CRL in DER, or any number in PEM.
   * @param ca The trusted CA certificates in PEM.
   * @throws Error if `crl` holds no CRL, or either is malformed.
   */
  constructor(crl: Buffer, ca: Buffer | undefined) {
    const lists = pemBlocks(crl, "X509 CRL");
    if (lists.length === 0) throw new Error("the CRL file holds no revocation list");
    this.#listed = new Set(lists.flatMap((list) => [...revokedCertificates(list)]));
    const trusted = ca === undefined ? [] : pemBlocks(ca, "(?:TRUSTED )?CERTIFICATE");
    const authorities = trusted.map((der) => new X509Certificate(der));
    for (const authority of authorities) if (this.#isListed(authority)) this.#authorities.add(authority);
    // The iteration also visits the entries that it adds.
    for (const revoked of this.#authorities) {
      for (const authority of authorities) if (isIssuedBy(authority, revoked)) this.#authorities.add(authority);
    }
  }

  /** Returns the fault if any certificate of `chain` is revoked, or was issued by a revoked CA of the CA file. */
  check(chain: readonly X509Certificate[]): CertificateProblem | undefined {
    const authorities = [...this.#authorities];
    const revoked =
      chain.find((certificate) => this.#isListed(certificate)) ??
      authorities.find((authority) => chain.some((certificate) => isIssuedBy(certificate, authority)));
    return revoked === undefined ? undefined : { kind: "revoked", serial: certificateNames(revoked.raw).serial };
  }

  #isListed(certificate: X509Certificate): boolean {
    const { issuer, serial } = certificateNames(certificate.raw);
    return this.#listed.has(revocationKey(issuer, serial));
  }
}

const isIssuedBy = (certificate: X509Certificate, authority: X509Certificate): boolean =>
  certificate.checkIssued(authority) && certificate.verify(authority.publicKey);
