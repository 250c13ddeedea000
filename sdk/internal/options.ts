// Run-time validation of option names, for the SDK and the recipes. In JavaScript a misspelled option would otherwise be
// ignored silently: the call would run without its timeout, or without credentials.

import type { CancelSignal } from "../../lib/async/abort.ts";
import { toMs } from "../duration.ts";
import { InvalidArgumentError } from "../errors.ts";
import type { CallOptions } from "../options.ts";

/** Names that users are likely to try (from etcd, the etcd3 package or gRPC), mapped to the names they may mean. */
const synonyms = new Map<string, readonly string[]>(
  Object.entries({
    attempts: ["maxAttempts", "retry"],
    auth: ["credentials"],
    policy: ["loadBalancingPolicy"],
    certChain: ["cert"],
    deadline: ["timeout", "requestTimeout"],
    defaultCallOptions: ["requestTimeout"],
    dialTimeout: ["connectTimeout"],
    faultHandling: ["retry"],
    grpcOptions: ["channelOptions"],
    hosts: ["endpoints"],
    ignoreLease: ["keepLease"],
    interceptors: ["middleware"],
    lease: ["leaseId"],
    maxAttempts: ["retry"],
    name: ["username"],
    password: ["credentials"],
    prevKv: ["previous"],
    privateKey: ["key"],
    progressNotify: ["progress"],
    requestTimeout: ["timeout"],
    retryDelay: ["retry"],
    rev: ["revision", "startRevision"],
    revision: ["startRevision"],
    rootCertificate: ["ca"],
    timeout: ["requestTimeout"],
    user: ["username", "credentials"],
    username: ["credentials"],
    wait: ["timeout"],
  }),
);

/** These have no keys, so they would pass for empty options. */
const mistakenTypes = [AbortSignal, AbortController, Promise, Array];
const isMistaken = (options: object): boolean =>
  options.constructor !== Object && mistakenTypes.some((type) => options instanceof type);

/**
 * Rejects unknown options, and suggests the name that was probably meant. Checks the values of the common options.
 *
 * @param options The caller's options object. `undefined` is accepted.
 * @param known All valid option names.
 * @param subject What the options belong to, such as `"tls"` or `"Mutex"`, for the error message.
 * @throws {InvalidArgumentError} If `options` is not an object or has a property that is not in `known`.
 */
export function checkOptions(options: object | undefined, known: readonly string[], subject?: string): void {
  if (options === undefined) return;
  const prefix = subject === undefined ? "" : `${subject} `;
  if (typeof options !== "object" || options === null || isMistaken(options)) {
    // A string is not quoted, because it may be a password or a private key.
    const value = typeof options === "string" ? "a string" : String(options);
    const got = options instanceof AbortSignal ? "an AbortSignal; pass it as { signal }" : value;
    throw new InvalidArgumentError(`invalid ${prefix}options: expected an object, got ${got}`);
  }
  for (const name of Object.keys(options)) {
    if (!known.includes(name)) throw new InvalidArgumentError(`unknown ${prefix}option "${name}"${hint(name, known)}`);
  }
  const { signal, timeout, label } = options as InternalCallOptions & { readonly label?: unknown };
  if (signal !== undefined && !("aborted" in Object(signal))) {
    throw new InvalidArgumentError("invalid signal: expected an AbortSignal");
  }
  if (timeout !== undefined && known.includes("signal")) toMs(timeout, "timeout");
  if (label !== undefined) checkType(label, "string", "label");
}

/** @throws {InvalidArgumentError} The argument `name` has another type, or is a string that UTF-8 cannot encode. */
export function checkType(value: unknown, type: "string" | "boolean" | "function", name: string): void {
  const got = typeof value === "string" && !value.isWellFormed() ? "a lone surrogate" : typeof value;
  if (got !== type) throw new InvalidArgumentError(`invalid ${name}: expected a ${type}, got ${got}`);
}

/**
 * Rejects a value that is not one of `choices`. `undefined` is accepted.
 *
 * @throws {InvalidArgumentError} Naming the option `name`.
 */
export function checkChoice(value: string | undefined, choices: readonly string[], name: string): void {
  if (value === undefined || choices.includes(value)) return;
  throw new InvalidArgumentError(`invalid ${name} ${JSON.stringify(String(value))}${hint(String(value), choices)}`);
}

/** @throws {InvalidArgumentError} The option `name` is not a positive integer. */
export function checkPositiveInteger(value: number, name: string): void {
  if (Number.isInteger(value) && value >= 1) return;
  throw new InvalidArgumentError(`invalid ${name}: expected a positive integer, got ${String(value)}`);
}

/** {@link CallOptions} for calls that the SDK and the recipes make themselves. */
export interface InternalCallOptions extends Omit<CallOptions, "signal"> {
  readonly signal?: CancelSignal | undefined;
}

export const callOptionNames: readonly string[] = ["signal", "timeout"];
export const sessionOptionNames: readonly string[] = ["ttl", "margin", "revokeOnDisconnect"];

/** Validates the options of a call that accepts `extraNames` besides {@link CallOptions}, and returns the latter. */
export function checkCallOptions(options: CallOptions, extraNames: readonly string[]): CallOptions {
  checkOptions(options, [...extraNames, ...callOptionNames]);
  return { signal: options.signal, timeout: options.timeout };
}

function hint(name: string, known: readonly string[]): string {
  const withoutUnit = name.replace(/(Ms|Seconds)$/, "");
  const meant =
    [...(synonyms.get(name) ?? []), withoutUnit].find((candidate) => known.includes(candidate)) ??
    known.find((candidate) => isTypo(name.toLowerCase(), candidate.toLowerCase()));
  return meant === undefined ? `: expected one of ${known.join(", ")}` : `: did you mean "${meant}"?`;
}

/** Whether the two names differ only in one run of at most two characters (one, for short names). */
export function isTypo(a: string, b: string): boolean {
  const shorter = Math.min(a.length, b.length);
  let common = 0;
  while (common < shorter && a[common] === b[common]) common++;
  for (let back = 1; common < shorter && a.at(-back) === b.at(-back); back++) common++;
  return Math.max(a.length, b.length) - common <= (shorter > 4 ? 2 : 1);
}
