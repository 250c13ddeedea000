// The connections and requests that several subjects have in common. Each asserts its outcome.
import assert from "node:assert/strict";
import { once } from "node:events";
import { Agent } from "node:https";
import { connect } from "node:net";
import type { TestContext } from "node:test";
import { type Ask, http1 } from "../../server/transport/support/clients.ts";
import { host } from "./deployment.ts";
import type { Case } from "./meter.ts";

export const insecure = { rejectUnauthorized: false } as const;

/** Returns one of 62,500 loopback addresses, for tables that are keyed by the client's address. */
export const addressOf = (id: number): string => `127.1.${Math.floor(id / 250) % 250}.${1 + (id % 250)}`;

export async function expectStatus(status: number, url: string, ask: Ask = {}, options: object = {}) {
  const response = await http1(url, ask, { ...insecure, ...options });
  assert.equal(response.status, status, `${url}: ${response.body}`);
  return response;
}

/** Returns options of {@link expectStatus} that reuse connections. */
export function keptAlive(t: TestContext, identity: object = {}): object {
  const agent = new Agent({ keepAlive: true, ...identity });
  t.after(() => agent.destroy());
  return { agent };
}

/** Sends bytes, closes the connection and waits until the server has closed it too. */
export async function sendAndClose(port: number, id: number, bytes: string | Buffer): Promise<void> {
  const socket = connect({ host, port, localAddress: addressOf(id) });
  await once(socket, "connect");
  // The server may reset the connection.
  await new Promise((resolve) => socket.on("error", resolve).on("close", resolve).end(bytes).resume());
}

/** The start of a TLS record whose rest never arrives. */
const partialHandshake = Buffer.from([22, 3, 1, 2, 0, 1]);

/** Connections that end before their first request. */
export const brokenConnections = (name: string, port: number): Case => ({
  name: `${name}: empty, malformed or abandoned connection`,
  count: 150,
  run: (id) => sendAndClose(port, id, ["", `garbage ${id}\r\n\r\n`, partialHandshake][id % 3]!),
});

export const portOf = (url: string): number => Number(new URL(url).port);
