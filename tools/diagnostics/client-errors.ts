// Recognizes the SDK errors that diagnostics, the console and the CLI expect.
import { type ErrorCode, QuorateError } from "../../sdk/index.ts";

export const hasCode = (error: unknown, ...codes: readonly ErrorCode[]): error is QuorateError =>
  error instanceof QuorateError && codes.includes(error.code);

/** Returns a rejection handler that resolves to `undefined` for an error with one of `codes`, and rethrows any other. */
export function ignoreCodes(...codes: readonly ErrorCode[]): (error: unknown) => undefined {
  return (error) => {
    if (!hasCode(error, ...codes)) throw error;
  };
}
