// An HTTP/2 proxy that, like HAProxy, changes no header and shares one upstream connection among its clients.
import { once } from "node:events";
import { connect, createServer, type ServerHttp2Stream } from "node:http2";
import type { AddressInfo } from "node:net";

/** Dispose of the proxy after its clients have closed. */
export async function startHttp2Proxy(endpoint: string): Promise<{ readonly endpoint: string } & Disposable> {
  const upstream = connect(endpoint).on("error", () => undefined);
  const proxy = createServer().on("stream", (stream: ServerHttp2Stream, headers) => {
    const forwarded = upstream.request(headers).on("error", () => stream.destroy());
    let trailers = {};
    stream.on("error", () => forwarded.destroy()).on("wantTrailers", () => stream.sendTrailers(trailers));
    forwarded.on("trailers", (received) => (trailers = received));
    forwarded.on("response", (response) => {
      if (stream.destroyed) return;
      const isComplete = "grpc-status" in response;
      stream.respond(response, { waitForTrailers: !isComplete, endStream: isComplete });
      if (!isComplete) forwarded.pipe(stream);
    });
    stream.pipe(forwarded);
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  return {
    endpoint: `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`,
    [Symbol.dispose]: () => {
      upstream.destroy();
      proxy.close();
    },
  };
}
