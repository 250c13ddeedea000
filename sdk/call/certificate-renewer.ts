// Renews a client certificate that its cluster has marked as renewable, after half of its lifetime. The key stays the
// same, so processes that share the files can replace them in any order.

import { createHash, X509Certificate } from "node:crypto";
import { readFile, realpath } from "node:fs/promises";
import { hostname } from "node:os";
import { resolve } from "node:path";
import { decodeLossily } from "../../lib/text/decode.ts";
import type { Timer } from "../../lib/time/clock.ts";
import { waitAtMost } from "../../lib/time/time-limit.ts";
import { CertificatesDefinition } from "../../proto/gen/quoratepb/certificate.ts";
import { expiryMsOf, firstIssuedMsOf, renewalTtlMsOf } from "../../proto/renewable-certificate.ts";
import {
  filesOf,
  type Renewal,
  readSource,
  rememberRenewal,
  renewalOf,
  withRenewal,
} from "../connection/tls-source.ts";
import { runDetached } from "../internal/async-context.ts";
import { warn } from "../internal/warn.ts";
import type { Logger } from "../logger.ts";
import type { TlsOptions, TlsSource } from "../options.ts";
import { checkOnVolume, isInContainerLayer, replaceCredentialFile } from "./credential-file.ts";
import { method } from "./methods.ts";
import type { UnaryInvoker } from "./unary-invoker.ts";

export interface CertificateRenewerOptions {
  readonly source: TlsSource;
  readonly invoker: UnaryInvoker;
  readonly logger: Logger | undefined;
}

// Repeating a renewal does no harm.
const renewMethod = method(CertificatesDefinition, CertificatesDefinition.methods.certificateRenew, "read");
const storedMethod = method(CertificatesDefinition, CertificatesDefinition.methods.certificateStored, "read");
/** The files may be replaced, and timers are paused while the machine is suspended. */
const maxCheckIntervalMs = 3_600_000;
/** Closing a client waits for that report, which is rarely needed. */
const inheritedReportTimeoutMs = 2000;

export class CertificateRenewer {
  readonly #options: CertificateRenewerOptions;
  readonly #closed = new AbortController();
  #timer: Timer | undefined;
  #running: Promise<void> | undefined;
  #lastWarning = "";
  /** The certificate that a restart would use, as far as the cluster knows. */
  #durable: X509Certificate | undefined;
  /** A renewal that the file had at the start. The process that stored it may have died before it could report that. */
  #inherited: X509Certificate | undefined;

  constructor(options: CertificateRenewerOptions) {
    this.#options = options;
  }

  /** Begins the checks. Later calls do nothing. */
  start(): void {
    this.#running ??= runDetached(() => this.#check());
  }

  /** Lets a renewal in flight finish, for at most `timeoutMs`: a short-lived process would otherwise never complete one. */
  async close(timeoutMs: number): Promise<void> {
    this.#timer?.cancel();
    // A `tls` function may never return.
    await waitAtMost(this.#options.invoker.clock, this.#running ?? Promise.resolve(), timeoutMs);
    this.#closed.abort();
    this.#timer?.cancel();
  }

  async #check(): Promise<void> {
    const { source, invoker } = this.#options;
    const { clock, random } = invoker;
    let intervalMs = maxCheckIntervalMs;
    try {
      const stored = certificateOf(await readSource(source));
      const inMemory = renewalOf(source)?.cert;
      const current = inMemory !== undefined && isRenewalOf(inMemory, stored) ? inMemory : stored;
      const ttlMs = current && renewalTtlMsOf(current);
      if (current !== undefined && ttlMs !== undefined) {
        // A failed renewal is retried at least ten times before the certificate expires.
        intervalMs = Math.min(intervalMs, ttlMs / 24);
        if (this.#durable?.publicKey.equals(current.publicKey) !== true) {
          this.#durable = stored;
          this.#inherited = mayBeRenewal(current, ttlMs) ? stored : undefined;
        }
        // Another process may have overwritten the renewal when it stored its fallbacks.
        if (this.#durable !== undefined && isRenewalOf(this.#durable, stored)) this.#durable = stored;
        if (expiryMsOf(current) - clock.wallMs() <= ttlMs / 2) await this.#renew(current);
        if (await this.#store()) await this.#reportStored();
        await this.#reportInherited();
      }
    } catch (error) {
      if (!this.#closed.signal.aborted)
        this.#warn(`failed to renew the client certificate: ${causeOf(error)}; retrying`);
    }
    if (this.#closed.signal.aborted) return;
    this.#timer = clock.setTimer(intervalMs * (1 - random.next() / 2), () => {
      this.#running = this.#check();
    });
  }

  async #renew(current: X509Certificate): Promise<void> {
    const { source, invoker, logger } = this.#options;
    this.#inherited = undefined;
    const request = {
      certificate: current.toString(),
      fileId: await fileIdOf(source),
      sourceExpiresMs: BigInt(expiryMsOf(this.#durable ?? current)),
    };
    const response = await invoker.unary(renewMethod, request, { signal: this.#closed.signal });
    const renewal = { cert: new X509Certificate(response.certificate), ca: new X509Certificate(response.ca) };
    rememberRenewal(source, renewal);
    logger?.info({ expires: renewal.cert.validTo }, "renewed the client certificate");
  }

  /** Writes the renewal to the files if they lack it, also after an earlier failure. Returns whether that has succeeded. */
  async #store(): Promise<boolean> {
    const { source } = this.#options;
    const renewal = renewalOf(source);
    if (renewal === undefined || !isRenewalOf(renewal.cert, this.#durable)) return true;
    try {
      const { cert, ca } = await filesOf(source);
      if (cert === undefined) throw new Error("it is not from a file");
      await store(cert, renewal);
      await checkOnVolume(cert.path);
      if (ca === undefined) return true;
      await store(ca, renewal).catch((error: unknown) =>
        this.#warn(`failed to store the extended CA certificate: ${causeOf(error)}; replace ${ca.path}`),
      );
      return true;
    } catch (error) {
      this.#warn(
        `failed to store the renewed client certificate: ${causeOf(error)}; replace it before this process restarts`,
      );
      return false;
    }
  }

  /** Tells the cluster of a renewal that it finds in the file, whichever process has stored it. */
  async #reportStored(): Promise<void> {
    const { source, invoker } = this.#options;
    const stored = certificateOf(await readSource(source));
    if (stored === undefined || !isRenewalOf(stored, this.#durable)) return;
    const request = { certificate: stored.toString(), fileId: await fileIdOf(source) };
    await invoker.unary(storedMethod, request, { signal: this.#closed.signal });
    this.#durable = stored;
    this.#inherited = undefined;
  }

  /** A failure is no warning, because it can only cause a false alert. The next check tries again. */
  async #reportInherited(): Promise<void> {
    const { source, invoker, logger } = this.#options;
    if (this.#inherited === undefined) return;
    try {
      const { cert } = await filesOf(source);
      if (cert !== undefined && !(await isInContainerLayer(cert.path))) {
        const request = { certificate: this.#inherited.toString(), fileId: await fileIdOf(source) };
        await invoker.unary(storedMethod, request, { signal: this.#closed.signal, timeout: inheritedReportTimeoutMs });
      }
      this.#inherited = undefined;
    } catch (error) {
      logger?.debug({ reason: causeOf(error) }, "failed to report the stored client certificate");
    }
  }

  #warn(text: string): void {
    if (text === this.#lastWarning) return;
    this.#lastWarning = text;
    warn(this.#options, "QuorateCertificateWarning", text);
  }
}

const causeOf = (error: unknown): string => (error as Error).message.replace("failed to renew the certificate: ", "");

const certificateOf = (tls: TlsOptions | undefined): X509Certificate | undefined =>
  tls?.cert === undefined ? undefined : new X509Certificate(Buffer.from(tls.cert));

const isRenewalOf = (next: X509Certificate, old: X509Certificate | undefined): boolean =>
  old !== undefined && next.publicKey.equals(old.publicKey) && expiryMsOf(next) > expiryMsOf(old);

/** No renewal is granted in the first third of the lifetime. Also true if the serial number has no time. */
const mayBeRenewal = (certificate: X509Certificate, ttlMs: number): boolean =>
  expiryMsOf(certificate) - firstIssuedMsOf(certificate.serialNumber) > ttlMs * 1.25;

/** Lets the cluster tell the copies of a certificate apart. Empty if it is not from a file. */
async function fileIdOf(source: TlsSource): Promise<string> {
  const { cert } = await filesOf(source);
  if (cert === undefined) return "";
  return createHash("sha256")
    .update(`${hostname()}:${resolve(cert.path)}`)
    .digest("hex")
    .slice(0, 16);
}

/** Replaces the older copies of the renewed certificates in a PEM file or a context file, and keeps everything else. */
async function store(file: { readonly path: string; readonly isContext: boolean }, renewal: Renewal): Promise<void> {
  const path = await realpath(file.path);
  const text = decodeLossily(await readFile(path));
  const format = (change: (pem: string) => string): string => {
    const update = (_: string, value: unknown) => (typeof value === "string" ? change(value) : value);
    return `${file.isContext ? JSON.stringify(JSON.parse(text), update, 2) : change(text).trimEnd()}\n`;
  };
  const updated = format((pem) => withRenewal(pem, renewal));
  if (updated === format((pem) => pem)) return;
  await replaceCredentialFile(path, updated);
}
