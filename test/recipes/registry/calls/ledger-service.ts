// A service instance with an HTTP and a gRPC port and default settings. It prints `executed ID` for each request that
// is not idempotent. Arguments: the cluster's endpoint, the service name, and optionally a user and its password.
import { writeSync } from "node:fs";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { connectService } from "../../../../recipes/index.ts";
import { listen, startGrpc } from "../backends.ts";

const [endpoints = "", service = "", username, password = ""] = process.argv.slice(2);
const credentials = username === undefined ? {} : { credentials: { username, password } };

/** The write is synchronous, so that it survives SIGKILL. The delay keeps requests in flight when a signal arrives. */
function execute(id: string, isIdempotent: boolean, respond: () => void): void {
  if (!isIdempotent) writeSync(1, `executed ${id}\n`);
  setTimeout(respond, 5);
}

const http = createServer(async (request, response) => {
  const id = request.method === "GET" ? request.url!.slice(1) : await text(request).catch(() => undefined);
  if (id !== undefined) execute(id, request.method !== "POST", () => response.end(id));
});
await listen(http);
const { server, port } = await startGrpc((call, reply) =>
  execute(call.request, call.getPath().endsWith("/Get"), () => reply(null, call.request)),
);
const quorate = await connectService({
  name: service,
  metadata: { ports: { grpc: port } },
  connection: { endpoints, connectTimeout: "60s", ...credentials },
});
process.on("SIGTERM", async () => {
  await quorate.drain();
  await new Promise((resolve) => server.tryShutdown(resolve));
  await quorate.close();
  process.exit();
});
await quorate.serve(http);
writeSync(1, "ready\n");
