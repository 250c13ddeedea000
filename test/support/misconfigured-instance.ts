// An instance that reports a rejected configuration, for the tests of the registry's readers.
import { z } from "zod";
import { clusterSource, connectService, loadConfig, type ServiceOptions } from "../../recipes/index.ts";
import { waitFor } from "./wait.ts";

const ignore = (): void => undefined;
export const silentLogger = { debug: ignore, info: ignore, warn: ignore, error: ignore };

/** Resolves once the report about `settings/<name>/price` is stored. The instance is not registered until it serves. */
export async function startMisconfigured(name: string, connection: ServiceOptions["connection"]) {
  const prefix = `settings/${name}/`;
  const service = await connectService({
    name,
    connection,
    logger: silentLogger,
    drainDelay: 0,
    async config(client) {
      await client.kv.put(`${prefix}price`, "1");
      const sources = [clusterSource(client, { prefix })];
      return loadConfig({ schema: z.object({ price: z.number() }), sources });
    },
  });
  const { kv, servicePrefix } = service.client;
  await kv.put(`${prefix}price`, "cheap");
  const reports = { prefix: `${servicePrefix}${name}/.registry/config/` };
  await waitFor("the rejection is reported", async () => (await kv.keys(reports)).length > 0);
  return service;
}
