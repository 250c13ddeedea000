// Clients of Prometheus HTTP service discovery and of Consul's catalog API must find a service through `quorate
// registry serve`, and notice when it moves or is removed.
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { createServer, get } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { type Client, connect } from "../../../sdk/index.ts";
import { freePorts } from "../../support/free-ports.ts";
import type { TestProcess } from "../../support/process.ts";
import type { ServerUnderTest } from "../../support/server-under-test.ts";
import { scopedTempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { goValue, startDiscovery } from "../../tools/discovery/http-support.ts";
import { startBackground } from "./background-program.ts";
import { type Outcome, outcomeOf } from "./outcomes.ts";
import { cacheFolder, firstMissing, run, sources } from "./prepare.ts";

const waitTimeoutMs = 60_000;
const consulTemplate = "github.com/hashicorp/consul-template@v0.41.1";

/** A running third-party client. */
interface Running {
  readonly program: TestProcess;
  /** The addresses that it has discovered, such as `127.0.0.1:8080`. */
  found(): Promise<readonly string[]> | readonly string[];
}

interface Reader {
  readonly name: string;
  /** Default: a name that contains a slash. */
  readonly service?: string;
  /** Downloads or builds the program and returns its path. Undefined if that is not possible. */
  prepare(): string | undefined;
  /** `catalogue` is the discovery server's `host:port`; `folder` is a temporary directory. */
  start(path: string, catalogue: string, folder: string): Promise<Running>;
}

const serviceDefault = "shop/billing";

const prometheus: Reader = {
  name: "Prometheus",
  prepare: () => (firstMissing("prometheus") === undefined ? "prometheus" : undefined),
  async start(path, catalogue, folder) {
    const [port] = await freePorts(1);
    const configFile = join(folder, "prometheus.yml");
    const job = {
      job_name: "found",
      scrape_interval: "1s",
      http_sd_configs: [{ url: `http://${catalogue}/prometheus/targets`, refresh_interval: "1s" }],
      relabel_configs: [{ source_labels: ["__meta_quorate_service"], target_label: "service" }],
    };
    // JSON is YAML, too.
    writeFileSync(configFile, JSON.stringify({ scrape_configs: [job] }));
    const program = startBackground({
      program: path,
      args: [
        `--config.file=${configFile}`,
        `--storage.tsdb.path=${join(folder, "data")}`,
        `--web.listen-address=127.0.0.1:${port}`,
      ],
    });
    const query = encodeURIComponent(`up{service="${serviceDefault}"} == 1`);
    const found = async (): Promise<readonly string[]> => {
      const answer = await bodyOf(`http://127.0.0.1:${port}/api/v1/query?query=${query}`);
      if (answer === "") return [];
      const { data } = JSON.parse(answer) as { data: { result: readonly { metric: { instance: string } }[] } };
      return data.result.map(({ metric }) => metric.instance);
    };
    return { program, found };
  },
};

/** Tested as a Go package, because Debian's Prometheus is built without Consul support. */
const prometheusPackage: Reader = {
  name: "Prometheus' package for Consul",
  prepare() {
    const program = join(cacheFolder("discovery"), "interop");
    run("go", ["build", "-o", program, "."], join(sources, "discovery"));
    return program;
  },
  async start(path, catalogue) {
    const program = startBackground({ program: path, args: [catalogue] });
    const found = (): readonly string[] => {
      const lines = program.output.split("\n").filter((line) => line.startsWith("{") && line.endsWith("}"));
      const groups = lines.map(
        (line) => JSON.parse(line) as { source: string; targets: readonly { __address__: string }[] },
      );
      const last = groups.filter(({ source }) => source === serviceDefault).at(-1);
      return (last?.targets ?? []).map(({ __address__ }) => __address__);
    };
    return { program, found };
  },
};

function traefik(isWatching: boolean): Reader {
  return {
    name: `Traefik, ${isWatching ? "watching" : "polling"}`,
    prepare() {
      if (firstMissing("micromamba") !== undefined) return undefined;
      const folder = join(cacheFolder("discovery"), "traefik");
      const program = join(folder, "bin", "traefik");
      if (!existsSync(program)) run("micromamba", ["create", "-y", "-p", folder, "-c", "conda-forge", "traefik"], ".");
      return program;
    },
    async start(path, catalogue) {
      const [port] = await freePorts(1);
      const provider = "--providers.consulcatalog";
      const program = startBackground({
        program: path,
        args: [
          "--global.checknewversion=false",
          `--entrypoints.web.address=127.0.0.1:${port}`,
          `${provider}.endpoint.address=${catalogue}`,
          `${provider}.defaultrule=Host(\`found.example\`)`,
          isWatching ? `${provider}.watch=true` : `${provider}.refreshinterval=1s`,
        ],
      });
      const found = async (): Promise<readonly string[]> => {
        const answer = await bodyOf(`http://127.0.0.1:${port}/`, { Host: "found.example" });
        return answer === "" ? [] : [answer];
      };
      return { program, found };
    },
  };
}

export function installConsulTemplate(): string {
  const folder = cacheFolder("discovery");
  const program = join(folder, "consul-template");
  if (!existsSync(program)) run("env", [`GOBIN=${folder}`, "go", "install", consulTemplate], folder);
  return program;
}

const templates: Reader = {
  name: "consul-template",
  // consul-template does not accept a slash in a service name.
  service: "billing",
  prepare: installConsulTemplate,
  async start(path, catalogue, folder) {
    const [template, output] = [join(folder, "template"), join(folder, "output")];
    writeFileSync(template, '{{ range service "billing" }}{{ .Address }}:{{ .Port }}\n{{ end }}');
    // By default it exits only on SIGINT.
    const args = ["-kill-signal", "SIGTERM", "-consul-addr", catalogue, "-template", `${template}:${output}`];
    const program = startBackground({ program: path, args });
    const found = (): readonly string[] =>
      existsSync(output)
        ? readFileSync(output, "utf8")
            .split("\n")
            .filter((line) => line !== "")
        : [];
    return { program, found };
  },
};

const readers: readonly Reader[] = [prometheus, prometheusPackage, traefik(false), traefik(true), templates];

/** Prepares the available clients, and prints a notice for each one that is skipped. */
export function prepareReaders(): (members: readonly ServerUnderTest[]) => Promise<readonly Outcome[]> {
  const prepared = readers.map((reader) => ({ reader, path: reader.prepare() }));
  for (const { reader, path } of prepared)
    if (path === undefined) console.log(`${reader.name}: left out, not installed`);
  return async (members) => {
    await using client = await connect(members.map(({ endpoint }) => endpoint));
    const outcomes: Outcome[] = [];
    for (const { reader, path } of prepared) {
      if (path !== undefined) outcomes.push(await outcomeOf(reader.name, () => tryReader(reader, path, client)));
    }
    return outcomes;
  };
}

async function tryReader(reader: Reader, path: string, client: Client): Promise<void> {
  const key = `${reader.service ?? serviceDefault}/only`;
  using folder = scopedTempDir();
  await using discovery = await startDiscovery(client);
  await using first = await startInstance();
  await using second = await startInstance();
  await client.kv.put(`services/${key}`, goValue(first.address));
  const { program, found } = await reader.start(path, new URL(discovery.url).host, folder.path);
  await using _ = program;
  const finds = (what: string, ...expected: readonly string[]): Promise<void> =>
    waitFor(
      `${what}\n${program.output}`,
      async () => {
        if (!program.isRunning) throw new Error(`it ended: ${program.output}`);
        return (await found()).join() === expected.join();
      },
      waitTimeoutMs,
    );
  await finds("it finds the service", first.address);
  // Only the port changes, and the old one still responds, so a client that missed the update keeps using it.
  await client.kv.put(`services/${key}`, goValue(second.address));
  await finds("it follows the service", second.address);
  await client.kv.delete(`services/${key}`);
  await finds("it notices the end");
}

interface Instance extends AsyncDisposable {
  readonly address: string;
}

/** Starts an HTTP server that responds with its own address. */
async function startInstance(): Promise<Instance> {
  const server = createServer((request, response) => response.end(request.url === "/metrics" ? "" : address));
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  return {
    address,
    async [Symbol.asyncDispose]() {
      server.closeAllConnections();
      await new Promise((resolve) => server.close(resolve));
    },
  };
}

/** Returns an empty string if the request fails. */
function bodyOf(url: string, headers: { readonly [name: string]: string } = {}): Promise<string> {
  return new Promise((resolve) => {
    get(url, { headers, agent: false }, (response) => {
      let body = "";
      response.setEncoding("utf8").on("data", (text: string) => {
        body += text;
      });
      response.on("end", () => resolve(response.statusCode === 200 ? body : ""));
    }).on("error", () => resolve(""));
  });
}
