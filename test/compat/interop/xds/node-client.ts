// An xDS client of grpc-js. See clients.ts for its input and output.
import { createInterface } from "node:readline";
import { Client, credentials } from "@grpc/grpc-js";
import { register } from "@grpc/grpc-js-xds";

register();
const clients = new Map<string, Client>();
const serialize = (): Buffer => Buffer.alloc(0);
const deserialize = (bytes: Buffer): string => bytes.subarray(2).toString();
for await (const line of createInterface({ input: process.stdin })) {
  const [id, target] = line.split(" ") as [string, string];
  // grpc-js uses the name as the authority without escaping it, and a slash is invalid there.
  const channelOptions = target.includes("/", "xds:///".length) ? { "grpc.default_authority": "backend" } : {};
  if (!clients.has(target)) clients.set(target, new Client(target, credentials.createInsecure(), channelOptions));
  const options = { deadline: Date.now() + 10_000 };
  clients.get(target)!.makeUnaryRequest("/interop.Backend/Name", serialize, deserialize, {}, options, (error, name) => {
    console.log(id, String(error?.code ?? 0), error?.details.replaceAll("\n", " ") ?? name);
  });
}
process.exit();
