// The processes of one row of the matrix: three members, the proxy if there is one, and three instances of the application.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePorts } from "../../../support/free-ports.ts";
import { repositoryRoot } from "../../../support/paths.ts";
import { mustRun } from "../../../support/process.ts";
import { waitFor } from "../../../support/wait.ts";
import { Cluster } from "../cluster/cluster.ts";
import { writeCertificates } from "./certificates.ts";
import type { Limits } from "./checker.ts";
import { nowMs, Recorder } from "./history.ts";
import { Instance } from "./instance.ts";
import { applicationUser, Operator } from "./operator.ts";
import { ProxyProcess } from "./proxy-process.ts";
import { recoveryFrom } from "./recovery.ts";
import type { Security, Topology } from "./topologies.ts";

export interface DeploymentOptions {
  readonly topology: Topology;
  readonly security: Security;
  readonly limits: Limits;
  readonly burstPuts: number;
}

const proxyHost = "127.0.0.4";
const hosts = ["localhost", "127.0.0.1", "127.0.0.2", "127.0.0.3", proxyHost];

const getEtcd = async (series: string): Promise<string> =>
  join((await mustRun(join(repositoryRoot, "scripts/get-etcd"), [series])).stdout.trim(), "etcd");

export class Deployment implements AsyncDisposable {
  readonly options: DeploymentOptions;
  readonly recorder = new Recorder();
  readonly instances: Instance[] = [];
  readonly #directory = mkdtempSync(join(tmpdir(), "quorate-topology-"));
  #cluster: Cluster | undefined;
  #operator: Operator | undefined;
  #proxy: ProxyProcess | undefined;

  constructor(options: DeploymentOptions) {
    this.options = options;
  }

  get cluster(): Cluster {
    if (this.#cluster === undefined) throw new Error("the deployment has not started");
    return this.#cluster;
  }

  get proxy(): ProxyProcess {
    if (this.#proxy === undefined) throw new Error("the deployment has no proxy");
    return this.#proxy;
  }

  /** Starts all processes and the application's work. Dispose of the deployment even if this fails. */
  async start(): Promise<void> {
    const { topology, security } = this.options;
    const { namespace = "" } = topology;
    const { recorder } = this;
    const directory = this.#directory;
    const tls = security === "secure" ? await writeCertificates(directory, hosts) : undefined;
    const etcd = topology.etcdSeries === undefined ? undefined : await getEtcd(topology.etcdSeries);
    const [memberPort, otherPort] = (await freePorts(2)) as [number, number];
    const cluster = await Cluster.start({ size: 3, etcd, clientTls: tls, sharedClientPort: memberPort });
    this.#cluster = cluster;
    const direct = cluster.members.map(({ endpoint }) => endpoint);
    this.#operator = await Operator.start({ endpoints: direct, caFile: tls?.caFile, namespace, recorder });

    let endpoints = cluster.endpoints;
    if (topology.proxy !== undefined) {
      // The SDK takes the members' loopback URLs as fallbacks only if it has reached one of their ports. On another port,
      // a balancer is therefore the only way to the cluster. A namespace proxy is tested with the members within reach.
      const port = namespace === "" ? otherPort : memberPort;
      const listen = new URL(`${tls === undefined ? "http" : "https"}://${proxyHost}:${port}`);
      const members = cluster.endpoints.map((url) => new URL(url));
      const command = await topology.proxy({ listen, members, tls, namespace, directory, etcd });
      this.#proxy = new ProxyProcess(listen, command, recorder);
      await this.#proxy.start();
      endpoints = [listen.origin];
    }

    const connection = {
      QUORATECTL_ENDPOINTS: endpoints.join(","),
      QUORATECTL_CACERT: tls?.caFile,
      QUORATECTL_USER: tls && applicationUser.username,
      QUORATECTL_PASSWORD: tls && applicationUser.password,
    };
    for (const name of ["app1", "app2", "app3"]) this.instances.push(new Instance(name, connection, recorder));
    await this.resume();
  }

  /** Stops all traffic except keepalives, watches and the jobs that are still queued. */
  async pause(): Promise<void> {
    this.#operator?.pause();
    await Promise.all(this.instances.map((instance) => instance.send({ kind: "pause" })));
  }

  async resume(): Promise<void> {
    await Promise.all(this.instances.map((instance) => instance.send({ kind: "resume" })));
    this.#operator?.resume();
  }

  /**
   * Records that the application must recover from now on, and waits until it has. Gives up after twice the limit, which
   * the checker then reports.
   */
  async expectRecovery(exception: { readonly without?: string; readonly delayMs?: number } = {}): Promise<void> {
    const { maxRecoveryMs, maxRoundMs } = this.options.limits;
    this.recorder.record({ kind: "mustRecover", ...exception });
    const fromMs = nowMs();
    const deadlineMs = fromMs + 2 * maxRecoveryMs + (exception.delayMs ?? 0);
    const hasEnded = (): boolean =>
      Number.isFinite(recoveryFrom(this.recorder, fromMs, maxRoundMs, exception.without).endMs) || nowMs() > deadlineMs;
    await waitFor("the application recovers", hasEnded, Number.POSITIVE_INFINITY, 200);
  }

  /** Ends the application's work, and completes the history. */
  async finish(): Promise<void> {
    await this.pause();
    await this.#operator?.audit();
    for (const { name, how, logTail } of this.cluster.unexpectedEnds)
      this.recorder.record({ kind: "crashed", error: `${name} exited with ${how}\n${logTail}` });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const part of [...this.instances, this.#proxy, this.#operator, this.#cluster])
      await part?.[Symbol.asyncDispose]();
    rmSync(this.#directory, { recursive: true, force: true });
  }
}
