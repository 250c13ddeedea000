// Renews a client certificate that its cluster has marked as renewable, after half of its lifetime. The key stays the
// same, so processes that share the files can replace them in any order.

import { X509Certificate } from "node:crypto";
import { constants } from "node:fs";
import { access, lstat, readFile, realpath, stat } from "node:fs/promises";
import { dirname } from "node:path";
import { CertificatesDefinition } from "../../proto/gen/quoratepb/certificate.ts";
import { filesOf, type Renewal, readTls, rememberRenewal, withRenewal } from "../connection/tls-source.ts";
import { raceAbort } from "../internal/abort.ts";
import { replaceFile } from "../internal/atomic-file.ts";
import type { Clock, Timer } from "../internal/clock.ts";
import type { Random } from "../internal/random.ts";
import { renewalTtlMsOf } from "../internal/renewable-certificate.ts";
import type { Logger } from "../logger.ts";
import type { TlsSource } from "../options.ts";
import { method } from "./methods.ts";
import type { UnaryInvoker } from "./unary-invoker.ts";

export interface CertificateRenewerOptions {
  readonly source: TlsSource;
  readonly invoker: UnaryInvoker;
  readonly clock: Clock;
  readonly random: Random;
  /** Without one, a failure is a process warning, because it ends in a lockout. */
  readonly logger: Logger | undefined;
}

// Repeating a renewal does no harm.
const renewMethod = method(CertificatesDefinition, CertificatesDefinition.methods.certificateRenew, "read");
/** The files may be replaced, and timers are paused while the machine is suspended. */
const maxCheckIntervalMs = 3_600_000;

export class CertificateRenewer {
  readonly #options: CertificateRenewerOptions;
  readonly #closed = new AbortController();
  #timer: Timer | undefined;
  #running: Promise<void> | undefined;
  #lastWarning = "";

  constructor(options: CertificateRenewerOptions) {
    this.#options = options;
  }

  /** Begins the checks. Later calls do nothing. */
  start(): void {
    this.#running ??= this.#check();
  }

  /** Lets a renewal in flight finish, for at most `timeoutMs`: a short-lived process would otherwise never complete one. */
  async close(timeoutMs: number): Promise<void> {
    const timer = this.#options.clock.setTimer(timeoutMs, () => this.#closed.abort());
    this.#timer?.cancel();
    // A `tls` function may never return.
    await raceAbort(this.#running ?? Promise.resolve(), this.#closed.signal).catch(() => undefined);
    timer.cancel();
    this.#closed.abort();
    this.#timer?.cancel();
  }

  async #check(): Promise<void> {
    const { clock, random, source } = this.#options;
    let intervalMs = maxCheckIntervalMs;
    try {
      const tls = await readTls(source);
      const current = tls?.cert === undefined ? undefined : new X509Certificate(Buffer.from(tls.cert));
      const ttlMs = current && renewalTtlMsOf(current);
      if (current !== undefined && ttlMs !== undefined) {
        // A failed renewal is retried at least ten times before the certificate expires.
        intervalMs = Math.min(intervalMs, ttlMs / 24);
        if (Date.parse(current.validTo) - clock.wallMs() <= ttlMs / 2) await this.#renew(current);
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
    const files = await filesOf(source);
    const canStore = files.cert !== undefined && (await replaceable(files.cert.path).then(Boolean, () => false));
    const request = { certificate: current.toString(), canStore };
    const response = await invoker.unary(renewMethod, request, { signal: this.#closed.signal });
    const renewal = { cert: new X509Certificate(response.certificate), ca: new X509Certificate(response.ca) };
    rememberRenewal(source, renewal);
    logger?.info({ expires: renewal.cert.validTo }, "renewed the client certificate");
    try {
      if (files.cert === undefined) throw new Error("it is not from a file");
      for (const file of [files.cert, files.ca]) if (file !== undefined) await store(file, renewal);
    } catch (error) {
      this.#warn(
        `failed to store the renewed client certificate: ${causeOf(error)}; replace it before this process restarts`,
      );
    }
  }

  #warn(text: string): void {
    if (text === this.#lastWarning) return;
    this.#lastWarning = text;
    if (this.#options.logger === undefined) process.emitWarning(text, "QuorateCertificateWarning");
    else this.#options.logger.warn({}, text);
  }
}

const causeOf = (error: unknown): string => (error as Error).message.replace("failed to renew the certificate: ", "");

/** Returns the real path of a file. @throws Error if this process must not or cannot replace it. */
async function replaceable(link: string): Promise<string> {
  const path = await realpath(link);
  await Promise.all([path, dirname(path)].map((each) => access(each, constants.W_OK)));
  // The owner of any part of the path could replace that part with a link, and so redirect a write by root.
  for (let part = path; process.geteuid?.() === 0 && part !== dirname(part); part = dirname(part)) {
    if ((await lstat(part)).uid !== 0) throw new Error(`this process is root, and ${part} belongs to another user`);
  }
  return path;
}

/** Replaces the older copies of the renewed certificates in a PEM file or a context file, and keeps everything else. */
async function store(file: { readonly path: string; readonly isContext: boolean }, renewal: Renewal): Promise<void> {
  const path = await replaceable(file.path);
  const [text, { mode, uid, gid }] = await Promise.all([readFile(path, "utf8"), stat(path)]);
  const update = (_: string, value: unknown) => (typeof value === "string" ? withRenewal(value, renewal) : value);
  const updated = file.isContext ? `${JSON.stringify(JSON.parse(text), update, 2)}\n` : withRenewal(text, renewal);
  if (updated !== text) await replaceFile(path, updated, { mode: mode & 0o777, owner: { uid, gid } });
}
