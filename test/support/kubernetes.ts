// Helm and a real kube-apiserver, which stores its data in Quorate. This module stands in for the controllers and the
// kubelet: it runs each container's command in a network namespace, and replaces only the paths of the volumes.
import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { request } from "node:https";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { freePorts } from "./free-ports.ts";
import { getProgram } from "./get-program.ts";
import { type Machine, VirtualNetwork } from "./network-namespaces.ts";
import { quorateProgram, repositoryRoot } from "./paths.ts";
import { launch, launchNode, type RunResult, run, type TestProcess } from "./process.ts";
import { waitFor } from "./wait.ts";

// biome-ignore lint/suspicious/noExplicitAny: the API server validates these objects.
export type Resource = any;

export const chartDir = join(repositoryRoot, "server/deploy/helm/quorate");
export const namespace = "infra";
const token = "test-token";
/** The ordinal of the machine on which Jobs and clients run. */
const clientOrdinal = 9;

export class Kubernetes {
  readonly pods = new Map<number, TestProcess>();
  readonly #dir: string;
  readonly #network = new VirtualNetwork();
  readonly #machines = new Map<number, Machine>();
  readonly #controlPlane: TestProcess[] = [];
  #port = 0;
  #helm = "";

  constructor(dir: string) {
    this.#dir = dir;
  }

  async start(): Promise<void> {
    const [storePort, peerPort, port] = await freePorts(3);
    [this.#port, this.#helm] = [port!, await getProgram("helm")];
    const file = (name: string, content: string | Buffer, mode = 0o600): string => {
      writeFileSync(join(this.#dir, name), content, { mode });
      return join(this.#dir, name);
    };
    const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
    const key = file("account.key", privateKey.export({ format: "pem", type: "sec1" }));
    const [store, peer] = [storePort, peerPort].map((each) => `http://127.0.0.1:${each}`);
    const server = launchNode([
      ...[quorateProgram, `--data-dir=${this.#dir}/store`, `--listen-client-urls=${store}`],
      ...[`--advertise-client-urls=${store}`, `--listen-peer-urls=${peer}`, `--initial-advertise-peer-urls=${peer}`],
    ]);
    const api = launch(await getProgram("kube-apiserver"), [
      ...[`--etcd-servers=${store}`, `--cert-dir=${this.#dir}`, "--bind-address=127.0.0.1", `--secure-port=${port}`],
      ...["--advertise-address=10.77.0.250", "--service-cluster-ip-range=10.78.0.0/24"],
      ...[`--service-account-key-file=${key}`, `--service-account-signing-key-file=${key}`],
      "--service-account-issuer=https://kubernetes",
      `--token-auth-file=${file("tokens", `${token},admin,1,system:masters`)}`,
    ]);
    this.#controlPlane.push(api, server);
    file("quorate", `#!/bin/sh\nexec '${process.execPath}' '${quorateProgram}' "$@"\n`, 0o700);
    const hostOf = (ordinal: number): string =>
      `10.77.0.${ordinal + 1} quorate-${ordinal}.quorate-members.${namespace}.svc`;
    const service = `10.77.0.2 quorate.${namespace}.svc`;
    file("hosts", ["127.0.0.1 localhost", service, ...[0, 1, 2, 3, 4].map(hostOf), ""].join("\n"));
    file("resolv.conf", "");
    for (const ordinal of [0, 1, 2, 3, 4, clientOrdinal])
      this.#machines.set(ordinal, await this.#network.createMachine(ordinal + 1));
    const isReady = async (): Promise<boolean> => {
      assert(api.isRunning, api.output);
      return (await this.#request("GET", "/readyz").catch(() => undefined))?.status === 200;
    };
    await waitFor("the API server is ready", isReady, 120_000, 200);
    const labels = { "pod-security.kubernetes.io/warn": "restricted" };
    await this.call("POST", "/api/v1/namespaces", { metadata: { name: namespace, labels } });
  }

  #request(method: string, path: string, body?: object): Promise<{ status: number; body: string }> {
    const type = method === "PATCH" ? "application/merge-patch+json" : "application/json";
    const headers = { authorization: `Bearer ${token}`, "content-type": type };
    return new Promise((resolve, reject) => {
      const options = { host: "127.0.0.1", port: this.#port, method, path, headers, rejectUnauthorized: false };
      request({ ...options, agent: false }, (response) =>
        text(response).then((body) => resolve({ status: response.statusCode!, body }), reject),
      )
        .on("error", reject)
        .end(body && JSON.stringify(body));
    });
  }

  /** A path without a leading slash, such as `apps/statefulsets` or `core/secrets`, is inside the namespace. */
  async call(method: string, path: string, body?: object): Promise<Resource> {
    const [, group, rest] = /^(\w+)\/(.*)$/.exec(path) ?? [];
    const inside = `${group === "core" ? "/api" : `/apis/${group}`}/v1/namespaces/${namespace}/${rest}`;
    const response = await this.#request(method, group === undefined ? path : inside, body);
    assert(response.status < 300, `${method} ${path}: ${response.body}`);
    return JSON.parse(response.body);
  }

  helm(...args: string[]): Promise<RunResult> {
    const env = {
      HOME: this.#dir,
      HELM_KUBEAPISERVER: `https://127.0.0.1:${this.#port}`,
      HELM_KUBETOKEN: token,
      HELM_KUBEINSECURE_SKIP_TLS_VERIFY: "true",
      HELM_NAMESPACE: namespace,
    };
    return run(this.#helm, args, { env, timeoutMs: 240_000 });
  }

  claimDir(name: string): string {
    return join(this.#dir, "claims", name);
  }

  /** Removes the pods' host names, as for pending pods, until the result is disposed of. */
  withoutHosts(): Disposable {
    const path = join(this.#dir, "hosts");
    const text = readFileSync(path);
    writeFileSync(path, "");
    return { [Symbol.dispose]: () => writeFileSync(path, text) };
  }

  /** Does nothing if the claim exists. */
  async createClaim(name: string): Promise<void> {
    const { items } = await this.call("GET", "core/persistentvolumeclaims");
    if (items.some(({ metadata }: Resource) => metadata.name === name)) return;
    const spec = { accessModes: ["ReadWriteOnce"], resources: { requests: { storage: "1Gi" } } };
    await this.call("POST", "core/persistentvolumeclaims", { metadata: { name }, spec });
  }

  async deleteClaim(name: string): Promise<void> {
    await this.call("PATCH", `core/persistentvolumeclaims/${name}`, { metadata: { finalizers: null } });
    await this.call("DELETE", `core/persistentvolumeclaims/${name}`);
    rmSync(this.claimDir(name), { recursive: true });
  }

  /** Runs a program with the cluster's host names, and `quorate` on PATH. */
  launch(args: readonly string[], env: NodeJS.ProcessEnv = {}, ordinal = clientOrdinal): TestProcess {
    const script = `for file in hosts resolv.conf; do mount --bind '${this.#dir}'/$file /etc/$file; done; exec "$@"`;
    return this.#machines.get(ordinal)!.launch("unshare", ["--mount", "sh", "-ec", script, "-", ...args], {
      env: { PATH: `${this.#dir}:${process.env["PATH"]}`, ...env },
    });
  }

  /** Returns the command and the environment of a pod's container. @param isNew Whether to create its volumes. */
  async #container({ containers: [container], volumes }: Resource, name: string, isNew: boolean) {
    const paths = new Map<string, string>();
    const root = join(this.#dir, "pods", name);
    if (isNew) rmSync(root, { recursive: true, force: true });
    for (const { name: volumeName, mountPath } of container.volumeMounts) {
      const { emptyDir, secret, persistentVolumeClaim } =
        volumes.find((each: Resource) => each.name === volumeName) ?? {};
      const claim = persistentVolumeClaim?.claimName ?? `${volumeName}-${name}`;
      const path = emptyDir || secret ? root + mountPath : this.claimDir(claim);
      mkdirSync(path, { recursive: true });
      // The Secret is mounted below the directory that the arguments name.
      paths.set(mountPath.replace(/\/ca$/, ""), path.replace(/\/ca$/, ""));
      if (secret === undefined || !isNew) continue;
      const { data } = await this.call("GET", `core/secrets/${secret.secretName}`);
      for (const [key, value] of Object.entries<string>(data)) writeFileSync(join(path, key), value, "base64");
    }
    const pattern = new RegExp(`(?<=^|=)(${[...paths.keys()].join("|")})`, "g");
    const expand = (each: string): string =>
      each.replaceAll("$(POD_NAME)", name).replace(pattern, (mountPath) => paths.get(mountPath)!);
    const maps = (container.envFrom ?? []).map((each: Resource) =>
      this.call("GET", `core/configmaps/${each.configMapRef.name}`),
    );
    const own: [string, string][] = [];
    for (const { name: variable, value, valueFrom } of container.env ?? []) {
      const source = valueFrom?.configMapKeyRef;
      const stored = source && (await this.call("GET", `core/configmaps/${source.name}`)).data[source.key];
      own.push([variable, stored ?? expand(value ?? name)]);
    }
    return {
      args: [...(container.command ?? ["quorate"]), ...(container.args ?? [])].map(expand),
      env: Object.assign({}, ...(await Promise.all(maps)).map(({ data }) => data), Object.fromEntries(own)),
    };
  }

  async podSpec(): Promise<Resource> {
    return (await this.call("GET", "apps/statefulsets/quorate")).spec.template.spec;
  }

  async startPod(ordinal: number): Promise<TestProcess> {
    const { args, env } = await this.#container(await this.podSpec(), `quorate-${ordinal}`, true);
    await this.createClaim(`data-quorate-${ordinal}`);
    this.pods.set(ordinal, this.launch(args, env, ordinal));
    return this.pods.get(ordinal)!;
  }

  /** Like `kubectl exec`. */
  async exec(ordinal: number, ...args: string[]): Promise<TestProcess> {
    const { env } = await this.#container(await this.podSpec(), `quorate-${ordinal}`, false);
    const child = this.launch(args, env, ordinal);
    await child.closed;
    return child;
  }

  async probe(ordinal: number, kind: "startup" | "liveness" | "readiness"): Promise<boolean> {
    const [container] = (await this.podSpec()).containers;
    const { path, port: name } = container[`${kind}Probe`].httpGet;
    const { containerPort } = container.ports.find((port: Resource) => port.name === name);
    const url = `http://${this.#machines.get(ordinal)!.address}:${containerPort}${path}`;
    return (await this.launch(["curl", "-sf", "--noproxy", "*", "-m", "10", url]).closed)[0] === 0;
  }

  /** Waits for a Job, runs it, and reports the result to the API server. */
  async runJob(name: string): Promise<{ readonly isComplete: boolean; readonly output: string }> {
    let job: Resource;
    const isNew = (each: Resource): boolean => each.metadata.name === name && each.status.startTime === undefined;
    const exists = async (): Promise<boolean> => {
      job = (await this.call("GET", "batch/jobs")).items.find(isNew);
      return job !== undefined;
    };
    await waitFor(`the Job ${name} exists`, exists, 60_000, 100);
    const { args, env } = await this.#container(job.spec.template.spec, name, true);
    const child = this.launch(args, env);
    const isComplete = (await child.closed)[0] === 0;
    const now = new Date().toISOString();
    const types = isComplete ? ["SuccessCriteriaMet", "Complete"] : ["FailureTarget", "Failed"];
    const status = {
      startTime: now,
      conditions: types.map((type) => ({ type, status: "True" })),
      ...(isComplete ? { succeeded: 1, completionTime: now } : { failed: 1 }),
    };
    await this.call("PATCH", `batch/jobs/${name}/status`, { status });
    return { isComplete, output: child.output };
  }

  async close(): Promise<void> {
    await Promise.all([this.#network.close(), ...this.#controlPlane.map((child) => child.kill())]);
  }
}
