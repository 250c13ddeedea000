// What the xDS cases share: `quorate registry serve`, a registry, backends and clients.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type RegisterOptions, type Registration, Registry } from "../../../../recipes/index.ts";
import { connect } from "../../../../sdk/index.ts";
import { TestPki } from "../../../server/transport/support/certificates.ts";
import { freePorts } from "../../../support/free-ports.ts";
import { startMisconfigured } from "../../../support/misconfigured-instance.ts";
import { quorateProgram } from "../../../support/paths.ts";
import { mustRun, type TestProcess } from "../../../support/process.ts";
import type { ServerUnderTest } from "../../../support/server-under-test.ts";
import { waitFor } from "../../../support/wait.ts";
import { startBackground } from "../background-program.ts";
import { endpointsOf, tryGet } from "../discovery-process.ts";
import { type BackendOptions, type Protocol, serve } from "./backend.ts";
import { type Implementation, waitUntilListening, type XdsClient } from "./clients.ts";

/** Resolves with the measured figures, if it has any. */
export type Case = (fixture: Fixture) => Promise<unknown>;

export const freePort = async (): Promise<number> => (await freePorts(1))[0]!;

/** `quorate registry serve` with xDS, which keeps its ports across restarts. */
export class Discovery {
  /** The rejected updates that stopped processes had counted. */
  #earlierNacks = 0;
  #program: TestProcess | undefined;
  readonly #args: readonly string[];
  readonly #httpPort: number;
  readonly xdsPort: number;
  readonly dnsPort: number;

  constructor(endpoints: readonly string[], ports: readonly number[], flags: readonly string[]) {
    [this.xdsPort, this.#httpPort, this.dnsPort] = ports as [number, number, number];
    const addresses = ["xds", "http", "dns"].map((name, index) => `--${name}-addr=127.0.0.1:${ports[index]}`);
    this.#args = [quorateProgram, "registry", "serve", `--endpoints=${endpoints}`, ...addresses, ...flags];
  }

  /** Does not wait for the registry, because the cluster may be down. */
  async start(): Promise<void> {
    this.#program = startBackground({ program: process.execPath, args: this.#args });
    for (const port of [this.xdsPort, this.#httpPort]) await waitUntilListening(this.#program, port);
  }

  async restart(signal: "SIGTERM" | "SIGKILL"): Promise<void> {
    this.#earlierNacks += await this.#sumOf("nacks_total");
    await this.#program!.kill(signal);
    await this.start();
  }

  /** Waits until `/ready` succeeds, or until it fails. */
  untilReady(isReady: boolean): Promise<void> {
    const isMet = async () => ((await tryGet(`http://127.0.0.1:${this.#httpPort}/ready`)) !== undefined) === isReady;
    return waitFor(`/ready ${isReady ? "succeeds" : "fails"}`, isMet, 30_000, 100);
  }

  async assertNoNacks(): Promise<void> {
    assert.ok((await this.#sumOf("responses_total")) > 0, "the metrics show no responses");
    assert.equal(this.#earlierNacks + (await this.#sumOf("nacks_total")), 0, this.#program!.output);
  }

  async #sumOf(metric: string): Promise<number> {
    const metrics = await tryGet(`http://127.0.0.1:${this.#httpPort}/metrics`);
    const samples = metrics!.matchAll(new RegExp(`^quorate_registry_xds_${metric}\\S* (\\d+)$`, "gm"));
    return [...samples].reduce((sum, [, value]) => sum + Number(value), 0);
  }

  async stop(): Promise<void> {
    await this.#program?.stop();
  }
}

export interface Instance {
  readonly port: number;
  readonly registration: Registration;
  /** Closes the server and its connections, and leaves the registration. */
  stopServing(): void;
}

export class Fixture implements AsyncDisposable {
  readonly members: readonly ServerUnderTest[];
  readonly protocol: Protocol;
  /** Its directory also holds the bootstrap files. */
  readonly pki = new TestPki();
  registry!: Registry;
  discovery!: Discovery;
  /** A client with the default bootstrap file. */
  client!: XdsClient;
  readonly implementation: Implementation;
  readonly #reporting = new Set<string>();
  readonly #cleanups: (() => unknown)[] = [() => this.pki[Symbol.dispose]()];

  constructor(implementation: Implementation, members: readonly ServerUnderTest[]) {
    this.implementation = implementation;
    this.protocol = implementation.protocol;
    this.members = members;
  }

  async start(): Promise<void> {
    const client = await connect(endpointsOf(this.members));
    this.defer(() => client.close());
    this.registry = new Registry(client);
    this.discovery = await this.startDiscovery();
    this.client = await this.startClient();
  }

  /** Runs `cleanup` at the end of the current {@link scoped} call, or else on disposal. */
  defer(cleanup: () => unknown): void {
    this.#cleanups.push(cleanup);
  }

  /** Runs a case, and then stops everything that it started. */
  async scoped<T>(work: (fixture: Fixture) => Promise<T>): Promise<T> {
    const depth = this.#cleanups.length;
    try {
      return await work(this);
    } finally {
      await this.#unwind(depth);
    }
  }

  async startDiscovery(flags: readonly string[] = [], endpoints = endpointsOf(this.members)): Promise<Discovery> {
    const discovery = new Discovery(endpoints, await freePorts(3), flags);
    this.defer(() => discovery.stop());
    await discovery.start();
    return discovery;
  }

  /** Saves the output of `quorate registry xds-bootstrap`, and returns the path. */
  async bootstrap(flags: readonly string[] = [], xdsPort = this.discovery.xdsPort): Promise<string> {
    const kind = this.protocol === "grpc" ? "grpc" : "envoy";
    const args = [quorateProgram, "registry", "xds-bootstrap", `--for=${kind}`, `--xds-addr=127.0.0.1:${xdsPort}`];
    const file = join(this.pki.folder, `bootstrap-${this.#cleanups.length}.json`);
    writeFileSync(file, (await mustRun(process.execPath, [...args, ...flags])).stdout);
    return file;
  }

  /**
   * @param flags Flags of `quorate registry xds-bootstrap`.
   * @param edit Changes the bootstrap file, given its path.
   */
  async startClient(
    flags: readonly string[] = [],
    xdsPort?: number,
    edit?: (file: string) => void,
  ): Promise<XdsClient> {
    const port = await freePort();
    const listen = this.protocol === "http" ? [`--listen-addr=127.0.0.1:${port}`] : [];
    const file = await this.bootstrap([...flags, ...listen], xdsPort);
    edit?.(file);
    const client = await this.implementation.start(file, port);
    this.defer(() => client[Symbol.asyncDispose]());
    return client;
  }

  /** Starts a backend without registering it. */
  async serve(name: string, options: Partial<BackendOptions> = {}): Promise<Omit<Instance, "registration">> {
    const port = options.port ?? (await freePort());
    const backend = await serve(this.protocol, { ...options, name, port });
    const stopServing = (): void => backend[Symbol.dispose]();
    this.defer(stopServing);
    return { port, stopServing };
  }

  async register(service: string, port: number, options: Partial<RegisterOptions> = {}): Promise<Registration> {
    const registration = await this.registry.register({ service, address: "127.0.0.1", port, ...options });
    this.defer(() => registration.close());
    await this.#reportRejection(service);
    return registration;
  }

  /** Every service has an instance that reports a rejected configuration, which must not affect any client. */
  async #reportRejection(service: string): Promise<void> {
    if (this.#reporting.has(service)) return;
    this.#reporting.add(service);
    const instance = await startMisconfigured(service, { endpoints: endpointsOf(this.members) });
    this.defer(() => this.#reporting.delete(service));
    this.defer(() => instance.close());
  }

  /** Starts a backend and registers it. */
  async add(service: string, name: string, options: Partial<RegisterOptions> = {}): Promise<Instance> {
    const backend = await this.serve(name);
    return { ...backend, registration: await this.register(service, backend.port, options) };
  }

  async #unwind(depth: number): Promise<void> {
    while (this.#cleanups.length > depth) await this.#cleanups.pop()!();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#unwind(0);
  }
}
