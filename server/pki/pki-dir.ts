// Reads and writes a PKI directory: the two CAs and the certificates that a member issues to itself.

import { createHash, createPrivateKey, X509Certificate } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, rmSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { replaceFile } from "../../lib/files/atomic-file.ts";
import { fsyncParents, parentsToSync, systemDisk } from "../../lib/files/system-disk.ts";
import { isLoopbackHost } from "../../lib/net/loopback.ts";
import { isWildcardHost } from "../../lib/net/system-dual-stack.ts";
import { expiryMsOf } from "../../proto/renewable-certificate.ts";
import type { SettingsTable } from "../core/state/cluster/settings-table.ts";
import { tcpTargetsOf } from "../transport/listen-url.ts";
import { certificateNames, normalizeAddress, pemBlocks } from "../transport/tls/certificate.ts";
import { dayMs, generateKeys, keyPem, spkiOf } from "../transport/tls/x509-library.ts";
import { type CaName, caDirOf, caFileOf, caKeyFileOf, caNames, type LeafName, leafFileOf } from "./pki-paths.ts";
import { credentialOf, minIssuedMsOf, revokedFromMs } from "./revocation.ts";
import { type Authority, createAuthority, extendAuthority, type LeafProfile, signLeaf } from "./x509.ts";

/** The contents of the CA files, in PEM. */
export type CaFiles = { readonly [ca in CaName]: { readonly certificates: string; readonly key: string } };

/** The hosts that the certificates of a member must name. */
export type MemberHosts = { readonly [leaf in "peer" | "server"]: readonly string[] };

export interface Issued {
  readonly file: string;
  readonly expires: string;
}

export const leafTtlMs = 90 * dayMs;
/** Leaves two months to notice and fix a failing renewal. */
const leafRenewalMs = 60 * dayMs;
/** A CA is extended this long before it expires: two client certificate lifetimes, so clients get it in time. */
const caRenewalMs = 730 * dayMs;

/** The organizational unit of the client certificates that a member issues to itself. */
export const localUnit = "local client";

const issuers: { readonly [leaf in LeafName]: CaName } = {
  peer: "peer",
  server: "client",
  root: "client",
  discovery: "client",
};

export const parseCertificates = (pem: string | Buffer): X509Certificate[] =>
  pemBlocks(Buffer.from(pem), "CERTIFICATE").map((der) => new X509Certificate(der));

/** True for a certificate that was issued while the clock was ahead, once the clock has been corrected. */
export const isNotYetValid = (certificate: X509Certificate, nowMs: number): boolean =>
  Date.parse(certificate.validFrom) > nowMs;

/** Identifies a CA by its public key, so that the hash survives an extension of its certificate. */
export const caHashOf = (certificate: X509Certificate): string =>
  createHash("sha256").update(spkiOf(certificate.publicKey)).digest("hex");

/** Returns the canonical hosts of TCP URLs, without duplicates and wildcard addresses. */
export function hostsOfUrls(urls: readonly string[]): string[] {
  const hosts = tcpTargetsOf(urls).map(({ host }) => normalizeAddress(host.replace(/%.*/, "")).toLowerCase());
  return [...new Set(hosts)].filter((host) => !isWildcardHost(host));
}

/** A connection from any loopback host has 127.0.0.1 or ::1 as its source address, which peers verify. */
export const withLoopbackSources = (hosts: readonly string[]): string[] => [
  ...new Set([...hosts, ...(hosts.some(isLoopbackHost) ? ["127.0.0.1", "::1"] : [])]),
];

/** Replaces a file durably; see {@link replaceFile}. Only its owner can read it. */
export async function writePrivateFile(path: string, text: string): Promise<void> {
  const dir = dirname(resolve(path));
  const parents = parentsToSync(dir);
  mkdirSync(dir, { recursive: true, mode: 0o700 });
  await replaceFile(path, text);
  await systemDisk.syncDir(dir);
  await fsyncParents(parents);
}

export class PkiDir {
  readonly path: string;

  constructor(path: string) {
    this.path = path;
  }

  /** False for a member that has not yet received the CA keys. */
  get canSign(): boolean {
    return caNames.every((ca) => existsSync(caKeyFileOf(this.path, ca)));
  }

  /** Whether both CA keys can be read and match their certificates. */
  get hasUsableKeys(): boolean {
    try {
      for (const ca of caNames) this.authority(ca);
      return true;
    } catch {
      return false;
    }
  }

  /** Returns the trusted certificates of a CA; none if the file does not exist. */
  trusted(ca: CaName): X509Certificate[] {
    const file = caFileOf(this.path, ca);
    return existsSync(file) ? parseCertificates(readFileSync(file)) : [];
  }

  /** @throws Error if the key is missing or malformed, or matches no trusted certificate. */
  authority(ca: CaName): Authority {
    const keyFile = caKeyFileOf(this.path, ca);
    const key = createPrivateKey(readFileSync(keyFile));
    const certificate = this.trusted(ca).find((candidate) => candidate.checkPrivateKey(key));
    if (certificate === undefined) throw new Error(`${keyFile} matches no certificate in ${caFileOf(this.path, ca)}`);
    return { certificate, key };
  }

  /** Returns undefined if the file is missing or malformed, or its key does not match. It can then be issued again. */
  leaf(name: LeafName): X509Certificate | undefined {
    const file = leafFileOf(this.path, name);
    if (!existsSync(file)) return undefined;
    const pem = readFileSync(file);
    try {
      const certificate = new X509Certificate(pem);
      return certificate.checkPrivateKey(createPrivateKey(pem)) ? certificate : undefined;
    } catch {
      return undefined;
    }
  }

  /** Creates both CAs, or neither if it is interrupted. @throws Error if the CA directory is not empty. */
  async createAuthorities(nowMs: number): Promise<void> {
    const staging = new PkiDir(join(this.path, "ca.tmp"));
    rmSync(staging.path, { recursive: true, force: true });
    for (const ca of caNames) {
      const { certificate, key } = await createAuthority(`Quorate ${ca} CA`, nowMs);
      await staging.writeTrusted(ca, [certificate]);
      await writePrivateFile(caKeyFileOf(staging.path, ca), keyPem(key));
    }
    try {
      systemDisk.rename(caDirOf(staging.path), caDirOf(this.path));
    } finally {
      rmSync(staging.path, { recursive: true, force: true });
    }
    await systemDisk.syncDir(this.path);
    await fsyncParents([dirname(resolve(this.path))]);
  }

  readCaFiles(): CaFiles {
    const read = (ca: CaName) => ({
      certificates: readFileSync(caFileOf(this.path, ca), "utf8"),
      key: readFileSync(caKeyFileOf(this.path, ca), "utf8"),
    });
    return { peer: read("peer"), client: read("client") };
  }

  /** Writes the keys last, so that {@link PkiDir.canSign} implies a complete directory. */
  async writeCaFiles(files: CaFiles): Promise<void> {
    for (const ca of caNames) await this.writeTrusted(ca, parseCertificates(files[ca].certificates));
    for (const ca of caNames) await writePrivateFile(caKeyFileOf(this.path, ca), files[ca].key);
  }

  writeTrusted(ca: CaName, certificates: readonly X509Certificate[]): Promise<void> {
    return writePrivateFile(caFileOf(this.path, ca), certificates.join(""));
  }

  /** Signs the certificate of each CA again if it expires soon or is not yet valid. Returns the new certificates. */
  async renewAuthorities(nowMs: number): Promise<Map<CaName, X509Certificate>> {
    const renewed = new Map<CaName, X509Certificate>();
    for (const ca of caNames) {
      const authority = this.authority(ca);
      const { certificate: current, key } = authority;
      if (expiryMsOf(current) - nowMs > caRenewalMs && !isNotYetValid(current, nowMs)) continue;
      const extended = await extendAuthority(authority, nowMs);
      // The order stays, because the last CA is the new one during a rotation.
      await this.writeTrusted(
        ca,
        this.trusted(ca).map((certificate) => (certificate.checkPrivateKey(key) ? extended : certificate)),
      );
      renewed.set(ca, extended);
    }
    return renewed;
  }

  /**
   * Renews the CAs. Issues each certificate of the member, with a new key, if it is missing, expires soon, is not yet
   * valid, lacks a host or was signed by another CA.
   *
   * @param sidecarUser The user of the registry sidecar's certificate. Without one, that certificate is deleted.
   * @param settings The cluster settings, once they are loaded. A certificate that they revoke is replaced too.
   */
  async renew(
    hosts: MemberHosts,
    nowMs: number,
    onIssued: (issued: Issued) => void,
    sidecarUser?: string,
    settings: Pick<SettingsTable, "get"> = new Map(),
  ): Promise<void> {
    const report = (file: string, certificate: X509Certificate): void =>
      onIssued({ file, expires: new Date(expiryMsOf(certificate)).toISOString() });
    for (const [ca, certificate] of await this.renewAuthorities(nowMs)) report(caFileOf(this.path, ca), certificate);
    const profiles: [LeafName, LeafProfile][] = [
      ["peer", { unit: "peer", hosts: hosts.peer, ttlMs: leafTtlMs }],
      ["server", { unit: "server", hosts: hosts.server, ttlMs: leafTtlMs }],
      ["root", { unit: localUnit, commonName: "root", hosts: [], ttlMs: leafTtlMs }],
    ];
    if (sidecarUser === undefined) rmSync(leafFileOf(this.path, "discovery"), { force: true });
    else profiles.push(["discovery", { unit: localUnit, commonName: sidecarUser, hosts: [], ttlMs: leafTtlMs }]);
    for (const [name, profile] of profiles) {
      const current = this.leaf(name);
      const isRevoked = Number.isFinite(revokedFromMs(settings, current && credentialOf(current)));
      if (!isRevoked && this.#isFresh(name, profile, nowMs)) continue;
      const firstIssuedMs = Math.max(nowMs, minIssuedMsOf(settings, profile.commonName ?? ""));
      const { privateKey, publicKey } = generateKeys();
      const certificate = await signLeaf(
        this.authority(issuers[name]),
        publicKey,
        { ...profile, firstIssuedMs },
        nowMs,
      );
      await writePrivateFile(leafFileOf(this.path, name), certificate + keyPem(privateKey));
      report(leafFileOf(this.path, name), new X509Certificate(certificate));
    }
  }

  /** Whether a certificate exists and was signed with the current key of its CA. */
  isSignedByCurrentCa(name: LeafName): boolean {
    return this.leaf(name)?.verify(this.authority(issuers[name]).certificate.publicKey) === true;
  }

  #isFresh(name: LeafName, { hosts, commonName = "" }: LeafProfile, nowMs: number): boolean {
    const certificate = this.leaf(name);
    if (certificate === undefined || !this.isSignedByCurrentCa(name)) return false;
    const { dnsNames, ipAddresses, commonName: ownName } = certificateNames(certificate);
    // Replace the certificate from enrollment, which has another name and an expiry from another member's clock.
    if (ownName !== commonName) return false;
    const hasHosts = hosts.every((host) => dnsNames.includes(host) || ipAddresses.includes(host));
    // Keep a certificate that expires implausibly late: if this clock is behind, a new one would be expired for others.
    return hasHosts && !isNotYetValid(certificate, nowMs) && expiryMsOf(certificate) - nowMs > leafRenewalMs;
  }
}
