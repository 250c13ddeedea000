// Probes one client URL for reachability, identity, status and metrics, and finds the cause if the member does not
// respond. A member can be running and still fail the status request: it may be starting, have no leader to process a
// login, or expect other TLS settings.
import { X509Certificate } from "node:crypto";
import { HttpStatusError, httpGet } from "../../lib/net/system-http-get.ts";
import type { Client, MemberStatus, TlsOptions } from "../../sdk/index.ts";
import { repairWaitText } from "../../server/lib/repair-wait-text.ts";
import { type MemberMetrics, readMemberMetrics } from "./member-metrics.ts";
import { connectFailureOf, type Failure, isTlsFailure, withOtherScheme } from "./port.ts";
import { readCertificate } from "./read-certificate.ts";

/**
 * Bounds of the member's clock offset from the local clock, in milliseconds. The source is the HTTP `Date` header, so
 * the resolution is one second.
 */
export interface ClockReport {
  readonly aheadMinMs: number;
  readonly aheadMaxMs: number;
}

/** Consensus tolerates clock skew, but log timestamps and certificate validation do not. */
const maxClockOffMs = 500;

/** The least offset of a member's clock in milliseconds, negative if it is behind; 0 if the clocks agree. */
export const skewMsOf = ({ aheadMinMs, aheadMaxMs }: ClockReport): number =>
  aheadMinMs > maxClockOffMs ? aheadMinMs : aheadMaxMs < -maxClockOffMs ? aheadMaxMs : 0;

/** The result of probing one URL. */
export interface Probe {
  readonly url: string;
  readonly failure?: Failure | undefined;
  readonly status?: MemberStatus & { readonly tookMs: number };
  readonly lineageId?: number | undefined;
  readonly version?: string | undefined;
  readonly metrics?: MemberMetrics | undefined;
  readonly clock?: ClockReport | undefined;
}

export interface Prober {
  readonly signal: AbortSignal | undefined;
  readonly tls: TlsOptions | undefined;
  readonly timeoutMs: number;
  readonly clientOf: (url: string) => Promise<Client>;
  /** Whether the prober created the clients and must close them. */
  readonly isOwner: boolean;
}

/** A starting member responds to the readiness check immediately; a member without a leader would block. */
const maxReadinessTimeoutMs = 1000;

export async function probe(url: string, prober: Prober): Promise<Probe> {
  const { signal, timeoutMs, tls } = prober;
  // An HTTP request fails immediately, whereas the client would retry. A bare TCP probe would make a TLS member log a
  // handshake error.
  const { failure, version, clock } = await readVersion(url, prober);
  if (failure !== undefined) return { url, failure, ...(await blameClock(url, failure, clock, prober)) };
  const [result, metrics] = await Promise.all([
    readStatus(url, prober),
    httpGet(url, "/metrics", { tls, signal, timeoutMs }).then(
      ({ text }) => readMemberMetrics(text, performance.timeOrigin + performance.now()),
      () => undefined,
    ),
  ]);
  const found = {
    url,
    ...result,
    metrics,
    clock,
    version: metrics?.productVersion ?? result.status?.version ?? version,
  };
  if (result.failure === undefined) return found;
  if (metrics?.isQuorate && (await isStarting(url, prober)))
    return { ...found, failure: { code: "STARTING", reason: "the member is starting" } };
  const mismatch = version === undefined ? await schemeMismatchOf(url, prober) : undefined;
  return mismatch === undefined ? found : { url, failure: mismatch };
}

/** Returns the failure `TLS_CLOCK` if one side rejected a certificate that is valid by the other side's clock. */
async function blameClock(
  url: string,
  { code, reason }: Failure,
  knownClock: ClockReport | undefined,
  prober: Prober,
): Promise<Pick<Probe, "clock" | "failure">> {
  if (!isTlsFailure({ code, reason }) || !/expired|not.yet.valid/i.test(reason)) return {};
  const { tls } = prober;
  const failure = { code: "TLS_CLOCK", reason };
  if (code === "TLS_CLIENT_REJECTED") {
    const own = tls?.cert === undefined ? undefined : new X509Certificate(Buffer.from(tls.cert));
    const isValid =
      own !== undefined && Date.parse(own.validFrom) <= Date.now() && Date.now() <= Date.parse(own.validTo);
    // etcd rejects a certificate with a TLS alert, which has no date.
    const isSkewed = knownClock === undefined || skewMsOf(knownClock) !== 0;
    return { clock: knownClock, ...(isValid && isSkewed && { failure }) };
  }
  // Only the date of the unverified response is used, and the request has no password or token.
  const { clock } = await readVersion(url, { ...prober, tls: { ...tls, rejectUnauthorized: false } });
  if (clock === undefined || skewMsOf(clock) === 0) return { clock };
  const shown = await readCertificate(url, { ...prober, isPeer: false });
  const memberMs = Date.now() + skewMsOf(clock);
  const isValid =
    shown !== undefined &&
    shown.startsAtMs <= memberMs &&
    [shown, ...shown.issuers].every(({ endsAtMs }) => memberMs <= endsAtMs);
  return { clock, ...(isValid && { failure }) };
}

/** Tries the other scheme. A server just closes a connection that uses the wrong one, so the error is no evidence. */
async function schemeMismatchOf(url: string, prober: Prober): Promise<Failure | undefined> {
  const other = withOtherScheme(url);
  if (/^(https|unixs):/.test(url)) {
    const { version } = await readVersion(other, prober);
    return version === undefined ? undefined : { code: "TLS_UNSUPPORTED", reason: "the port does not use TLS" };
  }
  const certificate = await readCertificate(other, { ...prober, isPeer: false });
  return certificate === undefined ? undefined : { code: "TLS_REQUIRED", reason: "the port requires TLS" };
}

/** Calls `work` with a client for `url` alone. */
export async function withClientOf<T>(url: string, prober: Prober, work: (client: Client) => Promise<T>): Promise<T> {
  const client = await prober.clientOf(url);
  try {
    return await work(client);
  } finally {
    if (prober.isOwner) await client.close();
  }
}

function readStatus(url: string, prober: Prober): Promise<Pick<Probe, "status" | "lineageId" | "failure">> {
  const call = { signal: prober.signal, timeout: prober.timeoutMs };
  return withClientOf(url, prober, async (client) => {
    // The first call may include a login, so only the second one is timed.
    await client.maintenance.status(call);
    const startMs = performance.now();
    const status = await client.maintenance.status(call);
    return { status: { ...status, tookMs: performance.now() - startMs }, lineageId: client.lineageId };
  }).catch((error: unknown) => ({ failure: failureOf(error) }));
}

/**
 * Reads `/version`, the cheapest endpoint and therefore the best clock sample. Returns a failure only for errors that
 * would also fail a gRPC connection; a port that serves only gRPC is not one of them.
 */
async function readVersion(
  url: string,
  { tls, signal, timeoutMs }: Prober,
): Promise<Pick<Probe, "version" | "clock" | "failure">> {
  const requestMs = Date.now();
  const clockOf = ({ date = "" }): ClockReport | undefined => {
    const dateMs = Date.parse(date);
    // The `Date` header is truncated to seconds, and was generated between the request and the response.
    return Number.isNaN(dateMs)
      ? undefined
      : { aheadMinMs: dateMs - Date.now(), aheadMaxMs: dateMs + 1000 - requestMs };
  };
  try {
    const { text, headers } = await httpGet(url, "/version", { tls, signal, timeoutMs });
    const { etcdserver: version } = JSON.parse(text) as { readonly etcdserver?: string };
    return { version, clock: clockOf(headers) };
  } catch (error) {
    const clock = error instanceof HttpStatusError ? clockOf(error.headers) : undefined;
    return { failure: connectFailureOf(error) ?? tlsFailureOf(error) ?? repairOf(error), clock };
  }
}

function repairOf(error: unknown): Failure | undefined {
  if (!(error instanceof HttpStatusError) || !error.body.startsWith(repairWaitText)) return undefined;
  return { code: "REPAIRING", reason: error.body.slice(repairWaitText.length).trim() };
}

function tlsFailureOf(error: unknown): Failure | undefined {
  const { code = "", message } = error as NodeJS.ErrnoException;
  // Quorate completes the handshake and reports the reason in a response; etcd sends a TLS alert.
  if (error instanceof HttpStatusError) {
    const reason = /^.*client certificate.{0,200}/.exec(error.body)?.[0];
    return error.status === 403 && reason !== undefined ? { code: "TLS_CLIENT_REJECTED", reason } : undefined;
  }
  const alert = /alert[ _](certificate[ _][a-z]+|bad[ _]certificate|unknown[ _]ca)/i.exec(`${code} ${message}`)?.[1];
  if (alert !== undefined) return { code: "TLS_CLIENT_REJECTED", reason: alert.toLowerCase().replace("_", " ") };
  if (/^CERT_|SELF_SIGNED|^UNABLE_TO_(VERIFY|GET)|ALTNAME_INVALID/.test(code))
    return { code: "TLS_SERVER_REJECTED", reason: message };
  return undefined;
}

function isStarting(url: string, { tls, signal, timeoutMs }: Prober): Promise<boolean> {
  const options = { tls, signal, timeoutMs: Math.min(timeoutMs, maxReadinessTimeoutMs) };
  return httpGet(url, "/readyz/linearizable_read", options).then(
    () => false,
    (error: unknown) => error instanceof HttpStatusError && error.body.includes("the member is starting"),
  );
}

export function failureOf(error: unknown): Failure {
  const { code = "UNKNOWN", message } = error as Error & { readonly code?: string };
  return { code, reason: message };
}
