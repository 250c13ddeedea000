import type { WireStream } from "../../../compat/conformance/wire-client.ts";

const batchMax = 256;

/** Returns the buffered responses, waiting up to the timeout for the first one. */
export async function takeSome<T extends object>(stream: WireStream, timeoutMs: number): Promise<readonly T[]> {
  const first = await stream.take(1, timeoutMs);
  return [...first, ...(await stream.take(batchMax, 0))] as T[];
}
