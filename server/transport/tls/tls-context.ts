// Loads a listener's certificate, key, CA and CRL files, and polls them for changes. A change applies to new
// connections. If the new files are invalid, the error is logged and the previous state is kept, because files are
// often half-written during rotation.

import { constants, type X509Certificate } from "node:crypto";
import { readFile, stat } from "node:fs/promises";
import type { SecureVersion } from "node:tls";
import { createSecureContext, type SecureContextOptions } from "node:tls";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import type { Clock, Timer } from "../../../lib/time/clock.ts";
import { authoritiesOf } from "./certificate.ts";
import type { ClientRules } from "./client-verifier.ts";
import { Revocations } from "./revocations.ts";
import { reissueIfNotYetValid } from "./self-signed.ts";
import { loadAuthorities, loadKeyPair } from "./tls-files.ts";

/** TLS settings of a listener. The names follow etcd's flags. */
export interface TlsRules {
  /** Path to the CA bundle for verifying client certificates. As in etcd, setting it makes them required. */
  readonly trustedCaFile?: string;
  /** Requires client certificates. They are verified against `trustedCaFile`, or the default CAs if it is unset. */
  readonly clientCertAuth?: boolean;
  /** Path to a CRL file, in PEM or DER. As in etcd, the CRL's dates and signature are not verified. */
  readonly crlFile?: string;
  /** Allowed common names of client certificates. Mutually exclusive with `allowedHostnames`. */
  readonly allowedCommonNames?: readonly string[];
  readonly allowedHostnames?: readonly string[];
  /** Minimum TLS version: `TLS1.2` (default) or `TLS1.3`. */
  readonly minVersion?: string;
  /** Maximum TLS version. Default: the highest supported. */
  readonly maxVersion?: string;
  /** Cipher suites, by their Go names. Default: the suites that HTTP/2 allows. */
  readonly cipherSuites?: readonly string[];
}

export interface TlsOptions extends TlsRules {
  readonly certFile: string;
  readonly keyFile: string;
  /** What the names of the flags for these files start with, for error messages. */
  readonly flagPrefix?: "peer-" | "";
  /** Whether the certificate was generated for --auto-tls. It is then reissued if the clock goes back past its start. */
  readonly isSelfSigned?: boolean;
}

/** TLS settings of the client or the peer listener, named after etcd's flags. */
export interface TlsConfig extends TlsOptions {
  /** Certificate for outgoing peer connections. Default: `certFile`. */
  readonly clientCertFile?: string;
  /** Private key of `clientCertFile`. */
  readonly clientKeyFile?: string;
  /** Whether the member generated the certificate. It then provides encryption but no authentication. */
  readonly isSelfSigned?: boolean;
}

/** Interval for polling the files. */
const reloadIntervalMs = 1_000;

interface Files {
  readonly cert: Buffer;
  readonly key: Buffer;
  readonly ca: Buffer | undefined;
  readonly crl: Buffer | undefined;
}

export class TlsContext {
  readonly #options: TlsOptions;
  readonly #clock: Clock;
  readonly #logger: StructuredLogger;
  readonly #onChange = new Set<(options: SecureContextOptions) => void>();
  #loaded: Loaded;
  #timer: Timer | undefined;
  #stamp = "";
  #isClosed = false;

  /** Loads the files and starts polling them. Rejects if the options or the files are invalid. */
  static async open(options: TlsOptions, clock: Clock, logger: StructuredLogger): Promise<TlsContext> {
    checkOptions(options);
    return new TlsContext(options, await load(options), clock, logger);
  }

  private constructor(options: TlsOptions, loaded: Loaded, clock: Clock, logger: StructuredLogger) {
    this.#options = options;
    this.#clock = clock;
    this.#logger = logger.child("transport/tls-context");
    this.#loaded = loaded;
    this.#watch();
  }

  /** The options for new connections. */
  get secureOptions(): SecureContextOptions {
    return this.#loaded.secureOptions;
  }

  get rules(): ClientRules {
    return this.#loaded.rules;
  }

  /** Calls `listener` after each successful reload. */
  onChange(listener: (options: SecureContextOptions) => void): void {
    this.#onChange.add(listener);
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  #watch(): void {
    this.#timer = this.#clock.setTimer(reloadIntervalMs, () => {
      void this.reload()
        .catch((error: unknown) =>
          this.#logger.log("warn", "failed to reload TLS certificates; keeping the previous ones", { error }),
        )
        .then(() => {
          if (!this.#isClosed) this.#watch();
        });
    });
  }

  /** Loads the files if they have changed, without waiting for the next poll. */
  async reload(): Promise<void> {
    if (this.#options.isSelfSigned === true) await reissueIfNotYetValid(this.#options, this.#clock.wallMs());
    const { certFile, keyFile, trustedCaFile, crlFile } = this.#options;
    const stamps = [certFile, keyFile, trustedCaFile, crlFile].map(async (file) => {
      if (file === undefined) return "";
      const { mtimeMs, size, ino } = await stat(file);
      return `${mtimeMs}/${size}/${ino}`;
    });
    const stamp = (await Promise.all(stamps)).join(" ");
    if (stamp === this.#stamp) return;
    const isFirstPoll = this.#stamp === "";
    this.#loaded = await load(this.#options);
    // Update the stamp last, so that a failed reload is retried at the next poll.
    this.#stamp = stamp;
    for (const listener of this.#onChange) listener(this.secureOptions);
    if (!isFirstPoll) this.#logger.log("info", "reloaded TLS certificates", { certFile });
  }
}

interface Loaded {
  readonly secureOptions: SecureContextOptions;
  readonly rules: ClientRules;
}

async function load(options: TlsOptions): Promise<Loaded> {
  const { certFile, keyFile, trustedCaFile, crlFile, flagPrefix = "" } = options;
  const files: Files = {
    ...loadKeyPair(flagPrefix, certFile, keyFile),
    ca: trustedCaFile === undefined ? undefined : loadAuthorities(flagPrefix, trustedCaFile),
    crl: crlFile === undefined ? undefined : await readFile(crlFile),
  };
  return { secureOptions: secureOptionsOf(options, files), rules: await rulesOf(options, files) };
}

function checkOptions(options: TlsOptions): void {
  const { allowedCommonNames = [], allowedHostnames = [] } = options;
  if (allowedCommonNames.length > 0 && allowedHostnames.length > 0) {
    throw new Error("allowed common names and allowed host names are mutually exclusive");
  }
  checkProtocolOptions(options);
}

export type ProtocolOptions = Pick<TlsConfig, "minVersion" | "maxVersion" | "cipherSuites">;

/** Throws if a version or cipher suite is unknown, or if they exclude each other. */
export function checkProtocolOptions({ minVersion = "TLS1.2", maxVersion, cipherSuites = [] }: ProtocolOptions): void {
  cipherList(cipherSuites);
  if (maxVersion !== undefined && tlsVersion(minVersion) > tlsVersion(maxVersion)) {
    throw new Error(`min version (${minVersion}) is greater than max version (${maxVersion})`);
  }
  if (minVersion === "TLS1.3" && cipherSuites.length > 0) {
    throw new Error("cipher suites cannot be configured when only TLS1.3 is enabled");
  }
}

/** Builds the TLS options. Throws if a file is malformed or the key does not match the certificate. */
function secureOptionsOf(options: TlsOptions, { cert, key, ca }: Files): SecureContextOptions {
  const asksForCertificate = isCertificateRequired(options);
  const secureOptions: SecureContextOptions = {
    cert,
    key,
    // As in etcd, every certificate in the CA file is a trust anchor, even an intermediate CA.
    ...(ca === undefined ? {} : { ca, allowPartialTrustChain: true }),
    minVersion: tlsVersion(options.minVersion ?? "TLS1.2"),
    ...(options.maxVersion === undefined ? {} : { maxVersion: tlsVersion(options.maxVersion) }),
    ciphers: cipherList(options.cipherSuites ?? []),
    honorCipherOrder: true,
    // Disable session tickets if client certificates are required, because a certificate may since have been revoked.
    secureOptions:
      constants.SSL_OP_NO_RENEGOTIATION |
      constants.SSL_OP_NO_COMPRESSION |
      (asksForCertificate ? constants.SSL_OP_NO_TICKET : 0),
  };
  createSecureContext(secureOptions);
  return secureOptions;
}

async function rulesOf(options: TlsOptions, { crl, ca }: Files): Promise<ClientRules> {
  let authorities: readonly X509Certificate[] | undefined;
  return {
    isCertificateRequired: isCertificateRequired(options),
    allowedCommonNames: options.allowedCommonNames ?? [],
    allowedHostnames: options.allowedHostnames ?? [],
    revocations: crl === undefined ? undefined : await Revocations.load(crl, ca),
    authorities: () => (authorities ??= authoritiesOf(ca)),
  };
}

/** As in etcd, configuring a trusted CA implies that client certificates are required. */
function isCertificateRequired(options: TlsOptions): boolean {
  return options.clientCertAuth === true || options.trustedCaFile !== undefined;
}

// Maps the cipher suite and TLS version names of etcd's flags (Go's names) to OpenSSL's.

// The default TLS 1.2 suites: forward secrecy with AEAD, as HTTP/2 requires (RFC 9113 section 9.2.2). As in Go, the TLS
// 1.3 suites are always enabled.
const modernSuites: { readonly [goName: string]: string } = {
  TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256: "ECDHE-ECDSA-AES128-GCM-SHA256",
  TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256: "ECDHE-RSA-AES128-GCM-SHA256",
  TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384: "ECDHE-ECDSA-AES256-GCM-SHA384",
  TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384: "ECDHE-RSA-AES256-GCM-SHA384",
  TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256: "ECDHE-ECDSA-CHACHA20-POLY1305",
  TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256: "ECDHE-RSA-CHACHA20-POLY1305",
};

/** Enabled only if configured explicitly. */
const olderSuites: { readonly [goName: string]: string } = {
  TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305: "ECDHE-RSA-CHACHA20-POLY1305",
  TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305: "ECDHE-ECDSA-CHACHA20-POLY1305",
  TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA: "ECDHE-ECDSA-AES128-SHA",
  TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA: "ECDHE-ECDSA-AES256-SHA",
  TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256: "ECDHE-ECDSA-AES128-SHA256",
  TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA: "ECDHE-RSA-AES128-SHA",
  TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA: "ECDHE-RSA-AES256-SHA",
  TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256: "ECDHE-RSA-AES128-SHA256",
  TLS_RSA_WITH_AES_128_GCM_SHA256: "AES128-GCM-SHA256",
  TLS_RSA_WITH_AES_256_GCM_SHA384: "AES256-GCM-SHA384",
  TLS_RSA_WITH_AES_128_CBC_SHA: "AES128-SHA",
  TLS_RSA_WITH_AES_256_CBC_SHA: "AES256-SHA",
  TLS_RSA_WITH_AES_128_CBC_SHA256: "AES128-SHA256",
};

const tls13Suites = ["TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"];

/** Returns the OpenSSL cipher list for `goNames`, or the default list if it is empty. Throws on an unknown name. */
function cipherList(goNames: readonly string[]): string {
  if (goNames.length === 0) return [...tls13Suites, ...Object.values(modernSuites)].join(":");
  const names = goNames.map((name) => {
    const known = tls13Suites.includes(name) ? name : (modernSuites[name] ?? olderSuites[name]);
    if (known === undefined) throw new Error(`unexpected TLS cipher suite ${JSON.stringify(name)}`);
    return known;
  });
  return [...new Set([...names, ...tls13Suites])].join(":");
}

/** Converts `TLS1.2` or `TLS1.3` to Node's name. Throws on any other value. */
function tlsVersion(name: string): SecureVersion {
  if (name === "TLS1.2") return "TLSv1.2";
  if (name === "TLS1.3") return "TLSv1.3";
  throw new Error(`unexpected TLS version ${JSON.stringify(name)}, expected "TLS1.2" or "TLS1.3"`);
}
