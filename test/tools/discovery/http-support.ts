// An in-process discovery server, and helpers that write registrations.

import { silentLogger } from "../../../lib/log/logger.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { type Client, connect } from "../../../sdk/index.ts";
import { discoveryDescriptions } from "../../../server/lib/metrics/metric-descriptions.ts";
import { PrometheusMetrics } from "../../../server/lib/metrics/prometheus-metrics.ts";
import { DiscoveryHttp, type DiscoveryHttpOptions } from "../../../tools/discovery/http/discovery-http.ts";
import { RegistryView, type RegistryViewOptions } from "../../../tools/discovery/registry-view.ts";
import { lenientLiveness } from "../../sdk/harness.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { waitFor } from "../../support/wait.ts";

export interface Reply {
  readonly status: number;
  readonly headers: Headers;
  readonly text: string;
  /** X-Consul-Index. */
  readonly index: number;
  // biome-ignore lint/suspicious/noExplicitAny: each endpoint has a shape of its own, and the tests look at parts of it.
  readonly json: any;
}

export interface Discovery extends AsyncDisposable {
  readonly view: RegistryView;
  readonly http: DiscoveryHttp;
  readonly url: string;
  get(path: string, options?: RequestInit): Promise<Reply>;
}

export type DiscoverySettings = Partial<DiscoveryHttpOptions & RegistryViewOptions>;

/** Connects through a proxy, so that a test can cause an `outage`. */
export async function connectWithProxy(endpoint: string) {
  const proxy = await TcpProxy.start(endpoint);
  const client = await connect({ endpoints: proxy.endpoint, ...lenientLiveness });
  return { client, proxy, [Symbol.asyncDispose]: () => client.close().then(() => proxy.close()) };
}

/** Resolves after the initial list is loaded, unless `isWaitedFor` is false. */
export async function startDiscovery(
  client: Client,
  { isWaitedFor = true, ...settings }: DiscoverySettings & { readonly isWaitedFor?: boolean } = {},
): Promise<Discovery> {
  const losses = { share: 1, keepMs: 0 };
  const common = { clock: systemClock, logger: silentLogger };
  const view = new RegistryView(client, { prefix: "", losses, ...common, ...settings });
  if (isWaitedFor) {
    await view.ready;
    // The view is ready after its list, but counts as stale until the server has created its watch.
    await waitFor("the view's watch is created", () => view.staleForMs() === 0);
  }
  const metrics = new PrometheusMetrics({ hasOwnProcess: false, described: discoveryDescriptions });
  const address = { host: "127.0.0.1", port: 0 };
  const http = await DiscoveryHttp.start({ view, address, datacenter: "dc1", metrics, ...common, ...settings });
  const url = `${settings.tls === undefined ? "http" : "https"}://127.0.0.1:${http.port}`;
  return {
    view,
    http,
    url,
    get: (path, options) => ask(url + path, options),
    async [Symbol.asyncDispose]() {
      await http.close(1000);
      await view.close();
      metrics.close();
    },
  };
}

export async function ask(url: string, options: RequestInit = {}): Promise<Reply> {
  const response = await fetch(url, options);
  const { status, headers } = response;
  const text = await response.text();
  return {
    status,
    headers,
    text,
    index: Number(headers.get("x-consul-index")),
    get json() {
      return JSON.parse(text);
    },
  };
}

/** A registration in the format of Go's naming/endpoints. */
export const goValue = (address: string, metadata: unknown = null): string =>
  JSON.stringify({ Op: 0, Addr: address, Metadata: metadata });

/** The index with which Micronaut blocks after this response to a KV query. */
export const newestModifyIndex = ({ json }: Reply): number =>
  Math.max(...json.map(({ ModifyIndex }: { ModifyIndex: number }) => ModifyIndex));
