// Opens the transport of a connection, within the connect timeout.
import { type CancelSignal, onAbort } from "../../lib/async/abort.ts";
import type { Connect, Transport } from "../internal/transport.ts";
import type { Address } from "./address.ts";
import type { ConnectionOptions } from "./connection-options.ts";
import { CallFailure, grpcStatus } from "./grpc-status.ts";

/** Loads the gRPC packages. This is deferred because a server process imports the SDK, but may never connect. */
export const loadGrpc = () => import("./grpc-client.ts");

/**
 * @param onDisconnect See {@link Connect}.
 * @throws {CallFailure} With progress `unsent`.
 */
export async function openTransport(
  address: Address,
  options: ConnectionOptions,
  onDisconnect: (reason: string) => void,
  signal: CancelSignal | undefined,
): Promise<Transport> {
  // Loading the packages must not count against the timeout.
  if (options.dial === undefined) await loadGrpc();
  const grpc: Connect = async (...args) => (await loadGrpc()).connect(address, options, ...args);
  const connect = options.dial?.(address.url, grpc) ?? grpc;
  const attempt = new AbortController();
  const onTimeout = (): void => attempt.abort(new Error(`no response within ${options.connectTimeoutMs} ms`));
  const timer = options.clock.setTimer(options.connectTimeoutMs, onTimeout);
  const stopListening = onAbort(signal, () => attempt.abort(new Error("connection attempt canceled")));
  try {
    return await connect(attempt.signal, onDisconnect);
  } catch (cause) {
    throw new CallFailure(grpcStatus.unavailable, `${address.url}: ${(cause as Error).message}`, "unsent", cause);
  } finally {
    timer.cancel();
    stopListening();
  }
}
