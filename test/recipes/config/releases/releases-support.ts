// Helpers for the tests of configuration releases.
import assert from "node:assert/strict";
import { z } from "zod";
import {
  type ConfigOptions,
  type ConfigReleases,
  loadConfig,
  type ReleaseSourceOptions,
  type ReleaseStatus,
  releaseSource,
} from "../../../../recipes/index.ts";
import type { Client, ClientOptions, Logger, StandardSchema } from "../../../../sdk/index.ts";
import { rejection } from "../../../sdk/harness.ts";
import { waitFor } from "../../../support/wait.ts";

const ignore = (): void => undefined;
export const silent: Logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };

/** JSON Schema cannot express the refinement, so only the instance `id` notices that `breaks` names it. */
export const schemaFor = (id: string) =>
  z.object({
    n: z.number().default(0),
    breaks: z
      .string()
      .refine((value) => value !== id, "does not work here")
      .optional(),
  });

/** Starts an instance with {@link schemaFor}. */
export const startInstance = (client: Client, name: string, id: string, options: ReleaseSourceOptions = {}) =>
  startWith(schemaFor(id), client, name, { instance: id, ...options });

export const startWith = <S extends StandardSchema>(
  schema: S,
  client: Client,
  name: string,
  options: ReleaseSourceOptions = {},
  config: Partial<ConfigOptions<S>> = {},
) =>
  loadConfig({
    schema,
    sources: [releaseSource(client, name, { required: false, ...options })],
    logger: silent,
    timeout: "1m",
    ...config,
  });

/** Client options that run `hook` before each transaction that writes. */
export const beforeWrite = (hook: () => unknown): Partial<ClientOptions> => ({
  middleware: [
    async function* (call, options) {
      const { success = [] } = call.request as { success?: { request?: { $case: string } }[] };
      if (success.some(({ request }) => request?.$case === "requestPut")) await hook();
      return yield* call.next(call.request, options);
    },
  ],
});

export async function waitForStatus(
  publisher: ConfigReleases,
  isReached: (status: ReleaseStatus) => boolean,
): Promise<ReleaseStatus> {
  let status!: ReleaseStatus;
  await waitFor(`the status satisfies ${isReached}`, async () => {
    status = await publisher.status();
    return isReached(status);
  });
  return status;
}

export async function assertFails(call: Promise<unknown>, code: string, message: RegExp): Promise<Error> {
  const error = await rejection(call);
  assert.match(error.message, message);
  assert.equal((error as { code?: string }).code, code);
  return error;
}
