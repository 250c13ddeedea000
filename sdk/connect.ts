// Creates a client and waits for its first connection.

import { Client } from "./client.ts";
import { loadGrpc } from "./connection/open-transport.ts";
import { InvalidArgumentError } from "./errors.ts";
import type { ClientOptions } from "./options.ts";

/**
 * Connects to a cluster.
 *
 * @example
 * await using client = await connect({ endpoints: ["http://10.0.0.1:2379", "http://10.0.0.2:2379"] });
 * await client.kv.put("greeting", "hello");
 *
 * @param options One or more endpoints, or {@link ClientOptions}.
 * @returns The client, once a member is connected; immediately with `lazy`.
 * @throws {QuorateError} `UNAVAILABLE` if no member is reachable within `connectTimeout`; `INVALID_ARGUMENT` for an
 * invalid or unknown option.
 */
export async function connect(options: string | readonly string[] | ClientOptions): Promise<Client> {
  // biome-ignore lint/complexity/noArguments: a second parameter would appear in the public signature
  if (typeof arguments[1] === "object") {
    throw new InvalidArgumentError("invalid arguments: connect takes one; pass connect({ endpoints, ...options })");
  }
  const isList = typeof options === "string" || Array.isArray(options);
  const full = isList ? { endpoints: options as string | readonly string[] } : (options as ClientOptions);
  if (typeof full !== "object" || full === null) {
    throw new InvalidArgumentError(
      `invalid endpoints: expected a URL such as "http://127.0.0.1:2379" or an options object, got ${String(full)}`,
    );
  }
  const client = new Client(full);
  // Loading the packages must not count against `connectTimeout`.
  if (full.dial === undefined) await loadGrpc();
  if (full.lazy) return client;
  try {
    await client.waitForReady();
  } catch (error) {
    await client.close();
    throw error;
  }
  return client;
}
