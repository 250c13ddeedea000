// Vault, consul-template and a Kratos-shaped service, with `quorate registry serve` in place of the Consul agent on each of two
// hosts. The hosts are network namespaces, auth is enabled, and discovery has its default addresses.
import assert from "node:assert/strict";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Machine, VirtualNetwork } from "../../support/network-namespaces.ts";
import { quorateProgram } from "../../support/paths.ts";
import type { TestProcess } from "../../support/process.ts";
import { waitFor } from "../../support/wait.ts";
import { installConsulTemplate } from "./discovery.ts";
import { type Outcome, outcomeOf, type Run } from "./outcomes.ts";
import { cacheFolder, firstMissing, run, sources } from "./prepare.ts";

interface Programs {
  readonly vault: string;
  readonly consulTemplate: string;
  readonly kratos: string;
}

interface World extends Programs {
  /** The first host also runs the member. */
  readonly hosts: readonly [Machine, Machine];
  readonly discoveries: readonly TestProcess[];
  readonly dir: string;
}

const services = ["vault", "greeter", "web"];
const consul = "http://127.0.0.1:8500/v1";

export const consulHosts = {
  name: "consul-hosts",
  implementation: "Vault, consul-template and a Kratos-shaped service, with `quorate registry serve` on two hosts",
  missing: () => (process.getuid?.() === 0 ? firstMissing("go", "micromamba", "curl", "ip", "nsenter") : "root"),
  async run(): Promise<readonly Run[]> {
    const programs = prepare();
    const network = new VirtualNetwork();
    const dir = mkdtempSync(join(tmpdir(), "quorate-consul-hosts-"));
    try {
      const world = { ...programs, dir, ...(await startHosts(network, dir)) };
      const outcomes: Outcome[] = [];
      for (const cases of [tryVault, tryKratos, tryLocalChecks]) outcomes.push(...(await cases(world)));
      return [{ title: "consul-hosts, quorate", outcomes }];
    } finally {
      await network.close();
      rmSync(dir, { recursive: true, force: true });
    }
  },
};

function prepare(): Programs {
  const environment = join(cacheFolder("vault"), "env");
  const vault = join(environment, "bin", "vault");
  const create = ["create", "-y", "-p", environment, "--override-channels", "-c", "conda-forge", "vault=2.0.1"];
  if (!existsSync(vault)) run("micromamba", create, ".");
  const kratos = join(cacheFolder("consul-go"), "kratos");
  run("go", ["build", "-o", kratos, "./kratos"], join(sources, "consul-go"));
  return { vault, kratos, consulTemplate: installConsulTemplate() };
}

/** Runs a program to its end, and returns its output. */
async function outputOf(host: Machine, program: string, args: readonly string[]): Promise<string> {
  const child = host.launch(program, args, { timeoutMs: 120_000 });
  const [status] = await child.closed;
  if (status !== 0) throw new Error(`${program} ${args.join(" ")} failed: ${child.output}`);
  return child.stdout;
}

const curl = (host: Machine, ...args: readonly string[]): Promise<string> =>
  outputOf(host, "curl", ["-sS", "--fail-with-body", "--noproxy", "*", ...args]);

const put = (host: Machine, url: string, token: string, body: unknown = {}): Promise<string> =>
  curl(host, "-XPUT", "-H", token, "-d", JSON.stringify(body), url);

/** Waits until `read` returns `expected`. A read that fails, as while a server starts, is repeated. */
async function until(expected: string, read: () => Promise<string> | string): Promise<void> {
  let last = "";
  const matches = async (): Promise<boolean> => {
    last = await (async () => read())().catch(String);
    return last.trim() === expected;
  };
  await waitFor(`the result is "${expected}"`, matches, 90_000, 300).catch((error: Error) =>
    assert.fail(`${error.message}; it is "${last}"`),
  );
}

/** Lists the instances of a service with their address, worst status and tags. */
async function healthOf(host: Machine, service: string): Promise<string> {
  const entries = JSON.parse(await curl(host, `${consul}/health/service/${service}`)) as {
    Service: { Address: string; Tags: string[] };
    Checks: { Status: string }[];
  }[];
  return entries
    .map(({ Service, Checks }) => {
      const status = Checks.find(({ Status }) => Status !== "passing")?.Status ?? "passing";
      return [Service.Address, status, ...Service.Tags.toSorted()].join(" ");
    })
    .join(", ");
}

async function startHosts(network: VirtualNetwork, dir: string): Promise<Pick<World, "hosts" | "discoveries">> {
  const hosts = [await network.createMachine(1), await network.createMachine(2)] as const;
  const [first] = hosts;
  const urls = ["--listen-client-urls=http://0.0.0.0:2379", `--advertise-client-urls=http://${first.address}:2379`];
  first.launch(process.execPath, [quorateProgram, `--data-dir=${join(dir, "data")}`, "--bcrypt-cost=4", ...urls]);
  await until("true", async () => JSON.parse(await curl(first, "http://127.0.0.1:2379/health")).health);
  const support = JSON.stringify(new URL("../../tools/discovery/consul-support.ts", import.meta.url));
  const setup = `
    const { connect } = await import(${JSON.stringify(new URL("../../../sdk/index.ts", import.meta.url))});
    const client = await connect({ endpoints: "127.0.0.1:2379", connectTimeout: "60s" });
    await client.kv.put("config/web/color", "blue");
    await client.kv.put("secret", "hidden");
    await (await import(${support})).enableAuth(client, ${JSON.stringify(services)});
    await client.close();`;
  await outputOf(first, process.execPath, ["--input-type=module", "-e", setup]);
  // The second host has another network, so it must find its address by the route to the cluster.
  await outputOf(hosts[1], "sh", [
    "-ec",
    "ip link add eth1 type bridge; ip address add 10.1.0.1/24 dev eth1; ip link set eth1 up",
  ]);
  const flags = [
    "--user=root:root",
    "--dns-addr=127.0.0.1:8600",
    "--http-addr=127.0.0.1:8500",
    "--consul-register",
    "--consul-kv-prefix=config/",
    "--check-allow=127.0.0.1:*,10.77.0.0/24:*",
  ];
  const discoveries = hosts.map((host) => {
    const endpoint = `--endpoints=${host === first ? "127.0.0.1" : first.address}:2379`;
    return host.launch(process.execPath, [quorateProgram, "registry", "serve", endpoint, ...flags]);
  });
  for (const host of hosts) await until("ready", () => curl(host, "http://127.0.0.1:8500/ready"));
  return { hosts, discoveries };
}

async function tryVault({ hosts: [first, second], vault, dir }: World): Promise<readonly Outcome[]> {
  const config = {
    ...{ disable_mlock: true, api_addr: `http://${second.address}:8200`, storage: { inmem_ha: {} } },
    listener: { tcp: { address: "0.0.0.0:8200", tls_disable: true } },
    service_registration: { consul: { token: "vault:vault" } },
  };
  writeFileSync(join(dir, "vault.json"), JSON.stringify(config));
  await using server = second.launch(vault, ["server", `-config=${join(dir, "vault.json")}`]);
  const sys = async (path: string, body?: unknown, token = "") =>
    JSON.parse((await put(second, `http://127.0.0.1:8200/v1/sys/${path}`, `X-Vault-Token: ${token}`, body)) || "{}");
  const isShown = (expected: string) =>
    until(expected, async () => (await healthOf(first, "vault")).replace(" initialized", ""));
  const resolve = `
    const resolver = new (require("node:dns/promises").Resolver)();
    resolver.setServers(["127.0.0.1:8600"]);
    resolver.resolve4("active.vault.service.quorate").then(String, (error) => error.code).then(console.log);`;
  const resolvesTo = (expected: string) => until(expected, () => outputOf(first, process.execPath, ["-e", resolve]));
  let secrets = { keys: [""], root_token: "" };
  const unseal = async (): Promise<void> => {
    await sys("unseal", { key: secrets.keys[0] });
    await isShown(`${second.address} passing active`);
    await resolvesTo(second.address);
  };
  return [
    await outcomeOf("Vault is critical before it is unsealed", () => isShown(`${second.address} critical standby`)),
    await outcomeOf("Vault is active.vault once it is unsealed", async () => {
      secrets = await sys("init", { secret_shares: 1, secret_threshold: 1 });
      await unseal();
    }),
    await outcomeOf("Vault is critical while it is sealed again", async () => {
      await sys("seal", {}, secrets.root_token);
      await isShown(`${second.address} critical standby`);
      await resolvesTo("ENOTFOUND");
      await unseal();
    }),
    await outcomeOf("Vault deregisters when it stops", async () => {
      await server.stop();
      await isShown("");
      await resolvesTo("ENOTFOUND");
    }),
  ];
}

async function tryKratos({ hosts: [first, second], kratos }: World): Promise<readonly Outcome[]> {
  await using _ = first.launch(kratos, ["serve", first.address], {
    env: { ...process.env, CONSUL_HTTP_TOKEN: "greeter:greeter" },
  });
  const call = async () => (await outputOf(second, kratos, ["call"])).trim().split("\n").sort().join(" ");
  return [await outcomeOf("each Kratos endpoint reaches its own server", () => until("grpc=grpc http=http", call))];
}

const template = `{{ with node }}{{ .Node.Datacenter }} {{ .Node.Address }}{{ end }} {{ keyOrDefault "secret" "default" }}
{{- range tree "config" }} {{ .Key }}={{ .Value }}{{ end }}{{ range service "web" }} {{ .Address }}:{{ .Port }}{{ end }}`;

async function tryLocalChecks({ hosts, discoveries, consulTemplate, dir }: World): Promise<readonly Outcome[]> {
  const [first, second] = hosts;
  const [source, output] = [join(dir, "template"), join(dir, "output")];
  writeFileSync(source, template);
  const args = ["-kill-signal=SIGTERM", "-consul-token=root:root", `-template=${source}:${output}`];
  await using _ = first.launch(consulTemplate, args);
  const renders = (...passing: readonly Machine[]) =>
    until(
      [`dc1 ${first.address} default web/color=blue`, ...passing.map(({ address }) => `${address}:8080`)].join(" "),
      () => readFileSync(output, "utf8"),
    );
  const listen = 'require("node:http").createServer((_, response) => response.end()).listen(8081, "127.0.0.1")';
  const startApplication = (host: Machine) => host.launch(process.execPath, ["-e", listen]);
  const areShown = (one: string, other: string) =>
    until(`${first.address} ${one}, ${second.address} ${other}`, () => healthOf(first, "web"));
  const application = startApplication(first);
  const definition = { Name: "web", Port: 8080, Check: { HTTP: "http://localhost:8081/", Interval: "1s" } };
  return [
    await outcomeOf("consul-template renders node, keyOrDefault and tree", () => renders()),
    await outcomeOf("one ID without an Address is an instance on each host", async () => {
      for (const host of hosts)
        await put(host, `${consul}/agent/service/register`, "X-Consul-Token: web:web", definition);
      await areShown("passing", "critical");
      await renders(first);
    }),
    await outcomeOf("a check of localhost runs on its own host", async () => {
      await application.kill();
      startApplication(second);
      await areShown("critical", "passing");
      await renders(second);
    }),
    await outcomeOf("the check is critical when its host fails", async () => {
      startApplication(first);
      await renders(first, second);
      await discoveries[1]!.kill();
      await renders(first);
    }),
  ];
}
