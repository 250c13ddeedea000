import { QuorateError } from "../../sdk/index.ts";

/** Resolves with whether a call of the SDK succeeds. Rejects with any error other than a {@link QuorateError}. */
export const succeeds = (call: Promise<unknown>): Promise<boolean> =>
  call.then(
    () => true,
    (error: unknown) => (error instanceof QuorateError ? false : Promise.reject(error)),
  );
