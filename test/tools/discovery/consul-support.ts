// An in-process discovery server with Consul registration and KV reads, and the npm Consul client for it.
import { request } from "node:http";
import Consul from "consul";
import { type Client, type ClientOptions, connect } from "../../../sdk/index.ts";
import type { RegistrationOptions } from "../../../tools/discovery/http/consul/agent.ts";
import { lenientLiveness } from "../../sdk/harness.ts";
import type { Store } from "../../support/each-store.ts";
import { waitFor } from "../../support/wait.ts";
import { type Discovery, type DiscoverySettings, type Reply, startDiscovery } from "./http-support.ts";

export interface HealthEntry {
  readonly Service: { readonly [field: string]: unknown };
  readonly Checks: readonly {
    readonly CheckID: string;
    readonly Type: string;
    readonly Status: string;
    readonly Output: string;
  }[];
}

export interface ConsulWorld extends AsyncDisposable {
  readonly client: Client;
  readonly discovery: Discovery;
  readonly consul: Consul;
  put(path: string, body?: unknown): Promise<Reply>;
  health(service: string): Promise<readonly HealthEntry[]>;
  /** Waits until the statuses of all checks of a service, joined by spaces, are as expected. */
  waitForChecks(service: string, expected: string): Promise<void>;
}

export async function startConsul(
  { endpoint }: Store,
  options: Partial<RegistrationOptions> = {},
  settings: DiscoverySettings = {},
  kvPrefixes: readonly string[] = ["config/"],
  credentials?: ClientOptions["credentials"],
): Promise<ConsulWorld> {
  const shared = { endpoints: endpoint, ...lenientLiveness };
  const client = await connect({ ...shared, credentials });
  const discovery = await startDiscovery(client, {
    consul: {
      connect: (identity) => connect({ ...shared, ...identity, lazy: true }),
      hasCertificate: false,
      kvPrefixes,
      registration: { idScope: "address", maxRegistrations: 100, deregisterAfterMs: 0, ...options },
    },
    ...settings,
  });
  const health = async (service: string): Promise<readonly HealthEntry[]> =>
    (await discovery.get(`/v1/health/service/${service}`)).json;
  return {
    client,
    discovery,
    consul: new Consul({ host: "127.0.0.1", port: discovery.http.port }),
    put: (path, body) => discovery.get(path, { method: "PUT", body: JSON.stringify(body) ?? "" }),
    health,
    waitForChecks: (service, expected) =>
      waitFor(`the checks of ${service} are "${expected}"`, async () => {
        const checks = (await health(service)).flatMap(({ Checks }) => Checks);
        return checks.map(({ Status }) => Status).join(" ") === expected;
      }),
    async [Symbol.asyncDispose]() {
      await discovery[Symbol.asyncDispose]();
      await client.close();
    },
  };
}

/** Sends a PUT as Spring does, with a chunked body and an offer to upgrade, from a loopback address. Returns the status. */
export function putFrom(localAddress: string, url: string, body = ""): Promise<number> {
  return new Promise((resolve, reject) => {
    const headers = { Connection: "Upgrade, HTTP2-Settings", Upgrade: "h2c", "Transfer-Encoding": "chunked" };
    request(url, { method: "PUT", localAddress, headers, agent: false }, (response) => {
      response.resume();
      resolve(response.statusCode!);
    })
      .on("error", reject)
      .end(body);
  });
}

/** Enables auth, with root and one user per service, who may register it and read `config/SERVICE/`. Passwords are the names. */
export async function enableAuth({ auth }: Client, services: readonly string[]): Promise<void> {
  for (const name of services) {
    await auth.roles.add(name);
    await auth.roles.grantPermission(name, "readwrite", { prefix: `services/${name}/` });
    await auth.roles.grantPermission(name, "read", { prefix: `config/${name}/` });
  }
  for (const name of ["root", ...services]) {
    await auth.users.add(name, name);
    await auth.users.grantRole(name, name);
  }
  await auth.enable();
}
