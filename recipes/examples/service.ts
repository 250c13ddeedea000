// Helpers shared by the HTTP services: serving, registration, load-balanced calls and graceful shutdown.
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { gracefulShutdown, Registry, type Resolver } from "quorate/recipes";
import type { Client } from "quorate/sdk";

/** Serves JSON for `METHOD /path` routes and registers this process as an instance of `name` until shutdown. */
export async function serve(client: Client, name: string, answer: (route: string) => Promise<unknown>): Promise<void> {
  const server = createServer(async (request, response) => {
    try {
      const body = await answer(`${request.method} ${request.url}`);
      response.writeHead(body === undefined ? 404 : 200, { "content-type": "application/json" });
      response.end(JSON.stringify(body ?? { error: "not found" }));
    } catch (error) {
      response.writeHead(503).end(JSON.stringify({ error: String(error) }));
    }
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const registration = await new Registry(client).register({ service: name, address: "127.0.0.1", port });
  gracefulShutdown({ registrations: [registration], drainDelay: "500ms", servers: [server], resources: [client] });
  console.log(`${name} is listening on http://127.0.0.1:${port} (process ${process.pid})`);
}

/**
 * Sends a GET request to an instance of a service. The request is idempotent, so it is retried once on another
 * instance.
 */
export async function read<T>(instances: Resolver, path: string): Promise<T> {
  const once = () =>
    instances.run(async ({ address }) => {
      const response = await fetch(`http://${address}${path}`, { signal: AbortSignal.timeout(2000) });
      if (!response.ok) throw new Error(`${address} responded with status ${response.status}`);
      return (await response.json()) as T;
    });
  return once().catch(once);
}
