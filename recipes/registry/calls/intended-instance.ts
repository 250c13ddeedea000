// How a request names the registration that it was sent to, so that the next process at that address can reject it; see
// `service/port-guard.ts`. `Host` would not do: callers map it to any service, and other clients send any value.

import type { IncomingMessage } from "node:http";
import { type Destination, formatDestination, type Target } from "./destination.ts";

export const intentHeader = "quorate-instance";
/** Repeats the intent, which tells a rejection from an application's own 421 and from one that a proxy relays. */
export const rejectionHeader = "quorate-rejected";

/** Returns the value of {@link intentHeader}, or `undefined` if the endpoint belongs to no process. */
export function intentOf({ registrant, address }: Target, destination: Destination): string | undefined {
  if (registrant === undefined) return undefined;
  const { service, sinceMs, leaseId } = registrant;
  const to = formatDestination(destination);
  return String(new URLSearchParams({ service, address, to, since: String(sinceMs), lease: String(leaseId) }));
}

/** Whether the request was rejected before the application saw it. */
export const isMisdirected = ({ statusCode, headers }: IncomingMessage, intent: string | undefined): boolean =>
  statusCode === 421 && intent !== undefined && headers[rejectionHeader] === intent;
