// How a request names the registration that it was sent to, so that the next process at that address can reject it; see
// `../registration/port-guard.ts`. `Host` would not do: callers map it to any service, and other clients send any value.
//
// Callers and guards of different releases meet, so fields are only ever added, and a guard requires none of the new ones.

import type { IncomingMessage } from "node:http";
import { type Destination, formatDestination, type Target } from "./destination.ts";

export const intentHeader = "quorate-instance";
/** Repeats the intent, which tells a rejection from an application's own 421 and from one that a proxy relays. */
export const rejectionHeader = "quorate-rejected";
export const rejectionReason = "another service now listens at this address";

/** Saves encoding the intent for each call. An endpoint never changes, and is mostly called at one port. */
const lastIntents = new WeakMap<Target, { readonly to: string; readonly intent: string }>();

/** Returns the value of {@link intentHeader}, or `undefined` if the endpoint belongs to no process. */
export function intentOf(target: Target, destination: Destination): string | undefined {
  const { registrant, address } = target;
  if (registrant === undefined) return undefined;
  const to = formatDestination(destination);
  const last = lastIntents.get(target);
  if (last?.to === to) return last.intent;
  const { service, key, cluster, sinceMs, leaseId } = registrant;
  const fields = { service, address, to, since: String(sinceMs), lease: String(leaseId), key };
  const intent = String(new URLSearchParams(cluster === undefined ? fields : { ...fields, cluster }));
  lastIntents.set(target, { to, intent });
  return intent;
}

/** Asks for the rejection as a refused HTTP/2 stream, which a gRPC library retries by itself (gRFC A6). */
export const withRefusal = (intent: string): string => `${intent}&refuse=1`;

/** Whether the request was rejected before the application saw it. */
export const isMisdirected = ({ statusCode, headers }: IncomingMessage, intent: string | undefined): boolean =>
  statusCode === 421 && intent !== undefined && headers[rejectionHeader] === intent;
