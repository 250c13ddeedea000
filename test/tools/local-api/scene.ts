// A local API in this process, and requests that neither normalize a path nor decode a body.
import { once } from "node:events";
import { createServer, type IncomingMessage, type OutgoingHttpHeaders, type RequestListener, request } from "node:http";
import type { AddressInfo } from "node:net";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import type { TestContext } from "node:test";
import { Registry } from "../../../recipes/index.ts";
import { type Client, connect } from "../../../sdk/index.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { LocalApi, SettingsFeed } from "../../../tools/local-api/index.ts";

export const token = "0123456789abcdef";

export interface Sent {
  readonly headers?: OutgoingHttpHeaders;
  readonly body?: string | Buffer;
}

export function requestsTo(url: string, secret = token) {
  const target = url.startsWith("unix:")
    ? { socketPath: url.slice(5) }
    : { host: "127.0.0.1", port: new URL(url).port };
  const open = (method: string, path: string, headers: OutgoingHttpHeaders = {}) =>
    request({ ...target, method, path, agent: false, headers: { "quorate-token": secret, ...headers } });
  async function send(method: string, path: string, { headers, body }: Sent = {}): Promise<IncomingMessage> {
    return (await once(open(method, path, headers).end(body), "response"))[0];
  }
  async function json(method: string, path: string, sent?: Sent) {
    const response = await send(method, path, sent);
    return { status: response.statusCode, ...JSON.parse(await text(response)) };
  }
  async function lock(path: string) {
    const response = await send("POST", path);
    const lines = createInterface({ input: response.on("error", () => undefined) })
      .on("error", () => undefined)
      [Symbol.asyncIterator]();
    const nextLine = async () => JSON.parse((await lines.next()).value ?? "null");
    const release = () => json("DELETE", response.headers.location!);
    return { ...(await nextLine()), status: response.statusCode, response, nextLine, release };
  }
  return { open, send, json, lock };
}

/** Adds the user `app`, who has no permission. */
async function enableAuth(endpoint: string): Promise<void> {
  await using client = await connect(endpoint);
  for (const user of ["root", "app"]) await client.auth.users.add(user, "secret");
  await client.auth.users.grantRole("root", "root");
  await client.auth.enable();
}

export async function startApi(t: TestContext, { isSidecar = false, startPeriodMs = 600_000, isDenied = false } = {}) {
  const server = await startTestServer();
  if (isDenied) await enableAuth(server.endpoint);
  const credentials = isDenied ? { username: "app", password: "secret" } : undefined;
  const client = await connect({ ...server.clientOptions, credentials, session: { ttl: "10m" } });
  const other = await connect(server.endpoint);
  const stops: { readonly timeoutMs: number; readonly reason: string }[] = [];
  const programEnd = Promise.withResolvers<void>();
  const stop = (timeoutMs: number, reason: string) => {
    stops.push({ timeoutMs, reason });
    return programEnd.promise;
  };
  const warnings: string[] = [];
  const settings = new SettingsFeed(client.clock, startPeriodMs);
  const address = { host: "127.0.0.1", port: 0 };
  const holder = isSidecar ? undefined : { stop };
  const api = await LocalApi.listen({ client, address, token, holder, settings, warn: (text) => warnings.push(text) });
  t.after(async () => {
    programEnd.resolve();
    await api[Symbol.asyncDispose]();
    await Promise.all([client.close(), other.close()]);
    await server.close();
  });
  return { ...requestsTo(api.url), api, server, other, settings, stops, warnings, endProgram: programEnd.resolve };
}

/** Serves and registers an instance. */
export async function serve(t: TestContext, client: Client, service: string, listener: RequestListener) {
  const server = createServer(listener).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close().closeAllConnections());
  return new Registry(client).register({ service, address: `127.0.0.1:${(server.address() as AddressInfo).port}` });
}
