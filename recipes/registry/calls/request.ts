// Interprets the arguments of `fetch`. `Request` defines what they mean, but it creates a signal and a web stream, which
// costs more than sending a small request. It is skipped for arguments that it would neither change nor reject.
import { redactUrl } from "../../../lib/text/redact-url.ts";

export interface ParsedRequest {
  readonly url: URL;
  readonly method: string;
  /** By lowercase name. */
  readonly headers: { readonly [name: string]: string };
  readonly body: Buffer | ReadableStream<Uint8Array> | undefined;
  readonly redirect: Request["redirect"];
  /** The caller's own signal. That of a `Request` stops following it once the object is garbage collected. */
  readonly signal: AbortSignal | undefined;
  readonly integrity: string;
  /** The arguments cannot be interpreted again, because a body or an iterator of headers is read only once. */
  toStandard(): Request;
}

/** `Request` does not know the last three. */
const plainOptions = ["method", "headers", "body", "redirect", "signal", "attemptTimeout", "idempotent", "affinity"];
const plainMethods = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];
const redirectModes = ["follow", "manual", "error"];
/** What the option `cache` tells the caches on the way, in the Fetch Standard. */
const cacheHeaders: { readonly [mode: string]: { readonly [name: string]: string } } = {
  "no-cache": { "cache-control": "max-age=0" },
  "no-store": { "cache-control": "no-cache", pragma: "no-cache" },
  reload: { "cache-control": "no-cache", pragma: "no-cache" },
};

/** @throws {TypeError} `Request` rejects the arguments. */
export function parseRequest(input: string | URL | Request, init: RequestInit | undefined): ParsedRequest {
  checkUrl(input);
  return parsePlain(input, init ?? {}) ?? parseStandard(input, init);
}

/** Returns `undefined` unless the arguments are an absolute URL and common options, with no body other than a string. */
function parsePlain(input: string | URL | Request, init: RequestInit): ParsedRequest | undefined {
  if (typeof input !== "string" && !(input instanceof URL)) return undefined;
  if (Object.getPrototypeOf(init) !== Object.prototype) return undefined;
  if (!Object.getOwnPropertyNames(init).every((name) => plainOptions.includes(name))) return undefined;
  const { method = "GET", headers: given, body = null, redirect = "follow", signal = null } = init;
  if (!plainMethods.includes(method) || !redirectModes.includes(redirect)) return undefined;
  if (body !== null && (typeof body !== "string" || method === "GET" || method === "HEAD")) return undefined;
  if (signal !== null && !(signal instanceof AbortSignal)) return undefined;
  const url = URL.parse(String(input));
  if (url === null) return undefined;
  const list = given === undefined ? [] : new Headers(given);
  const headers = Object.fromEntries(list);
  if (body !== null) headers["content-type"] ??= "text/plain;charset=UTF-8";
  const bytes = body === null ? undefined : Buffer.from(body);
  const toStandard = (): Request => new Request(url, { ...init, headers: list });
  return { url, method, headers, body: bytes, redirect, signal: signal ?? undefined, integrity: "", toStandard };
}

function parseStandard(input: string | URL | Request, init: RequestInit | undefined): ParsedRequest {
  const standard = new Request(input, init);
  const { url, method, body, redirect, integrity } = standard;
  const signal = (init?.signal === undefined ? (input as Partial<Request>).signal : init.signal) ?? undefined;
  const headers = {
    ...cacheHeaders[(standard as { cache?: string }).cache ?? ""],
    ...Object.fromEntries(standard.headers),
  };
  const toStandard = (): Request => standard;
  return { url: new URL(url), method, headers, body: body ?? undefined, redirect, signal, integrity, toStandard };
}

/** Rejects what `Request` would, whose error quotes the URL with its password. */
function checkUrl(input: string | URL | Request): void {
  const text = String(input);
  if (!text.includes("@")) return;
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url?.host && url.username === "" && url.password === "") return;
  throw new TypeError(`invalid URL ${redactUrl(text)}: expected no user or password; use the Authorization header`);
}
