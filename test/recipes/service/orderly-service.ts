// A test service that responds when its parent tells it to and shuts down on SIGTERM.
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { connectService } from "../../../recipes/index.ts";

const [endpoint, service] = process.argv.slice(2);
const connection = { endpoints: endpoint!, connectTimeout: "20s" } as const;
const quorate = await connectService({ connection, drainDelay: "50ms", exitOn: ["SIGTERM"] });
const open: ServerResponse[] = [];
const server = createServer((_, response) => {
  open.push(response);
  process.send?.("request");
});
await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
const { port } = server.address() as AddressInfo;
// The shutdown also covers a registration that the application makes itself.
await quorate.registry.register({ service: service!, address: "127.0.0.1", port });
await quorate.serve(server);
process.on("message", () => {
  for (const response of open.splice(0)) response.end("answered");
});
process.send?.(port);
