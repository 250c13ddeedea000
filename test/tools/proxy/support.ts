// Starts an in-process proxy in front of an endpoint.
import type { TestContext } from "node:test";
import { silentLogger } from "../../../lib/log/logger.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { connect } from "../../../sdk/index.ts";
import { GrpcProxy, type GrpcProxyOptions } from "../../../tools/proxy/grpc-proxy.ts";

export async function startProxy(
  t: TestContext,
  endpoint: string,
  options: Partial<GrpcProxyOptions> = {},
): Promise<GrpcProxy> {
  // Avoid false liveness failures on a loaded machine. Tests that need a failure close connections.
  const client = await connect({ endpoints: endpoint, liveness: { probeAfter: "15s", deadAfter: "30s" } });
  const proxy = await GrpcProxy.start({
    client,
    endpoints: [endpoint],
    memberTls: undefined,
    listenUrl: "http://127.0.0.1:0",
    tls: undefined,
    metricsUrl: undefined,
    advertiseAddress: "",
    resolver: undefined,
    namespace: new Uint8Array(0),
    isOrdered: false,
    limits: {},
    keepalive: {},
    clock: systemClock,
    logger: silentLogger,
    ...options,
  });
  t.after(async () => {
    await proxy.close();
    await client.close();
  });
  return proxy;
}
