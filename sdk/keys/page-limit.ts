// Fits the pages of a read to the response limits of the member and the client. A range is limited only by its number of
// keys, and the size of their values is unknown until it has been read.

import { QuorateError } from "../errors.ts";

const maxPageKeys = 4096;
/** Large enough to amortize round trips, small enough not to delay other responses. */
const targetPageBytes = 2 * 1024 * 1024;

/** Whether a read failed because of the size of its response. An overload has the same code, but is retryable. */
const isResponseTooLarge = (error: unknown): boolean =>
  error instanceof QuorateError && error.code === "RESOURCE_EXHAUSTED" && !error.retryable;

/** Calls `read` with `limit`, and with smaller limits while its response is too large. Returns the limit that fitted. */
export async function readFittingPage<T>(
  limit: number,
  read: (limit: number) => Promise<T>,
): Promise<{ readonly page: T; readonly limit: number }> {
  try {
    return { page: await read(limit), limit };
  } catch (error) {
    if (limit <= 1 || !isResponseTooLarge(error)) throw error;
    // The server may have built the whole response in vain, so few attempts matter more than full pages.
    return readFittingPage(Math.ceil(limit / 8), read);
  }
}

/** Returns the limit of the next page, given that of a full page and its size. */
export const nextPageLimit = (limit: number, pageBytes: number, growth = 2): number =>
  Math.max(1, Math.min(growth * limit, maxPageKeys, Math.floor((limit * targetPageBytes) / (pageBytes + 1))));
