// TCP proxies that count the traffic of one client.
import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";

const prefaceBytes = 24;
const frameHeaderBytes = 9;
const dataFrame = 0;

export interface Traffic {
  /** In both directions. */
  bytes: number;
  /** The client's HTTP/2 DATA frames that are not empty. At rest, each is one gRPC message. */
  requests: number;
}

/** Returns the endpoint of a proxy to `endpoint` that adds to `traffic`. It does not keep the process alive. */
export async function countTraffic(endpoint: string, traffic: Traffic): Promise<string> {
  const { hostname, port } = new URL(endpoint);
  const proxy = createServer({ noDelay: true }, (client) => {
    const server = connect({ host: hostname, port: Number(port), noDelay: true });
    for (const [from, to] of [
      [client, server],
      [server, client],
    ] as const) {
      from.on("data", (chunk: Buffer) => (traffic.bytes += chunk.length)).on("error", () => to.destroy());
      from.pipe(to);
    }
    let unread = Buffer.alloc(0);
    let frameAt = prefaceBytes;
    client.on("data", (chunk: Buffer) => {
      unread = Buffer.concat([unread, chunk]);
      while (frameAt + frameHeaderBytes <= unread.length) {
        const length = unread.readUIntBE(frameAt, 3);
        if (unread[frameAt + 3] === dataFrame && length > 0) traffic.requests++;
        unread = unread.subarray(frameAt + frameHeaderBytes);
        frameAt = length;
      }
    });
  });
  await once(proxy.listen(0, "127.0.0.1").unref(), "listening");
  return `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
}
