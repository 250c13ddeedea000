// A test service that responds when its parent tells it to and shuts down on SIGTERM.
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { gracefulShutdown, Registry } from "../../recipes/index.ts";
import { connect } from "../../sdk/index.ts";

const [endpoint, service] = process.argv.slice(2);
const client = await connect({ endpoints: endpoint!, connectTimeout: "20s" });
const open: ServerResponse[] = [];
const server = createServer((_, response) => {
  open.push(response);
  process.send?.("request");
});
await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
const { port } = server.address() as AddressInfo;
const registration = await new Registry(client).register({ service: service!, address: "127.0.0.1", port });
gracefulShutdown({ registrations: [registration], drainDelay: "50ms", servers: [server], resources: [client] });
process.on("message", () => {
  for (const response of open.splice(0)) response.end("answered");
});
process.send?.(port);
