// Recognizes the registrations of go-zero: the key `<service>/<lease ID in decimal>`, attached to that lease, with the
// value `host:port`. All three must hold, because any key may contain an address. Locks and elections of etcd's clients
// are named after their lease in hexadecimal, and so do not match.
import type { KeyValue } from "../../../sdk/index.ts";
import { type EndpointRecord, parseEndpoint } from "./endpoint-record.ts";

/** The longest host name, a colon and a port. */
const maxAddressBytes = 253 + 6;

const addressPattern = /^(?:[\w.-]+|\[[0-9a-f:.]+\]):(\d{1,5})$/i;

/** Candidates of npm's `etcd3` package are also named after their lease in decimal, under `election/<name>/`. */
const etcd3Election = /(?:^|\/)election\/.+\/\d+$/;

function addressOf(stored: Uint8Array): string | undefined {
  if (stored.length > maxAddressBytes) return undefined;
  const [address, port] = addressPattern.exec(Buffer.from(stored).toString("latin1")) ?? [];
  return Number(port) >= 1 && Number(port) <= 65_535 ? address : undefined;
}

export const mayBeGoZero = (stored: Uint8Array): boolean => addressOf(stored) !== undefined;

/** Returns the equivalent endpoint record, or `undefined` if the key is not a registration of go-zero. */
export function readGoZero({ key, value, leaseId }: KeyValue<Uint8Array>): EndpointRecord | undefined {
  if (leaseId === 0n || !key.endsWith(`/${leaseId}`) || etcd3Election.test(key)) return undefined;
  const address = addressOf(value);
  return address === undefined ? undefined : parseEndpoint(JSON.stringify({ Addr: address }));
}
