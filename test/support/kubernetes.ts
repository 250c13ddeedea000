// Helm and a real kube-apiserver, which stores its data in Quorate. This module stands in for the controllers and the
// kubelet: it runs each container's command in a network namespace, and replaces only the paths of the volumes.

import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { request } from "node:https";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { parseAllDocuments } from "yaml";
import { freePorts } from "./free-ports.ts";
import { getProgram } from "./get-program.ts";
import { freeUrls, memberFlags } from "./members.ts";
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

const apiHost = "kubernetes.default.svc";
/** The label by which a GitOps tool finds the objects of an application. */
const trackingLabel = "app.kubernetes.io/instance";
/** Where the kinds that the chart may render are stored. Pruning looks at all of them. */
const collections: { readonly [kind: string]: string } = {
  ConfigMap: "core/configmaps",
  Deployment: "apps/deployments",
  Job: "batch/jobs",
  NetworkPolicy: "networking.k8s.io/networkpolicies",
  PersistentVolumeClaim: "core/persistentvolumeclaims",
  PodDisruptionBudget: "policy/poddisruptionbudgets",
  Role: "rbac.authorization.k8s.io/roles",
  RoleBinding: "rbac.authorization.k8s.io/rolebindings",
  Secret: "core/secrets",
  Service: "core/services",
  ServiceAccount: "core/serviceaccounts",
  StatefulSet: "apps/statefulsets",
};

/** Returns the arguments of a Node.js process that forwards connections. */
const relay = (from: object, to: object): string[] => [
  "-e",
  `const { createServer, connect } = require("node:net");
  createServer((socket) => require("node:stream").pipeline(socket, connect(${JSON.stringify(to)}), socket, () => {}))
    .listen(${JSON.stringify(from)});`,
];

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
    const [port] = await freePorts(1);
    [this.#port, this.#helm] = [port!, await getProgram("helm")];
    const file = (name: string, content: string | Buffer, mode = 0o600): string => {
      writeFileSync(join(this.#dir, name), content, { mode });
      return join(this.#dir, name);
    };
    const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
    const key = file("account.key", privateKey.export({ format: "pem", type: "sec1" }));
    const store = { ...(await freeUrls()), dataDir: join(this.#dir, "store") };
    const server = launchNode([quorateProgram, ...memberFlags(store)]);
    const api = launch(await getProgram("kube-apiserver"), [
      ...[
        `--etcd-servers=${store.clientUrl}`,
        `--cert-dir=${this.#dir}`,
        "--bind-address=127.0.0.1",
        `--secure-port=${port}`,
      ],
      ...["--advertise-address=10.77.0.250", "--service-cluster-ip-range=10.78.0.0/24"],
      ...[`--service-account-key-file=${key}`, `--service-account-signing-key-file=${key}`],
      ...["--service-account-issuer=https://kubernetes", "--authorization-mode=RBAC"],
      `--token-auth-file=${file("tokens", `${token},admin,1,system:masters`)}`,
    ]);
    this.#controlPlane.push(api, server);
    file("quorate", `#!/bin/sh\nexec '${process.execPath}' '${quorateProgram}' "$@"\n`, 0o700);
    const hostOf = (ordinal: number): string =>
      `10.77.0.${ordinal + 1} quorate-${ordinal}.quorate-members.${namespace}.svc`;
    const services = [`10.77.0.2 quorate.${namespace}.svc`, `10.77.0.${clientOrdinal + 1} ${apiHost}`];
    file("hosts", ["127.0.0.1 localhost", ...services, ...[0, 1, 2, 3, 4].map(hostOf), ""].join("\n"));
    file("resolv.conf", "");
    for (const ordinal of [0, 1, 2, 3, 4, clientOrdinal])
      this.#machines.set(ordinal, await this.#network.createMachine(ordinal + 1));
    // The API server listens on loopback. A Unix socket reaches it from the pods' network.
    const socket = join(this.#dir, "api.sock");
    this.#controlPlane.push(launchNode(relay({ path: socket }, { host: "127.0.0.1", port })));
    this.launch([process.execPath, ...relay({ port: 443 }, { path: socket })]);
    const isReady = async (): Promise<boolean> => {
      assert(api.isRunning, api.output);
      return (await this.#request("GET", "/readyz").catch(() => undefined))?.status === 200;
    };
    await waitFor("the API server is ready", isReady, 120_000, 200);
    const labels = { "pod-security.kubernetes.io/warn": "restricted" };
    await this.call("POST", "/api/v1/namespaces", { metadata: { name: namespace, labels } });
  }

  #request(
    method: string,
    path: string,
    body?: object,
  ): Promise<{ status: number; body: string; warning: string | undefined }> {
    const patchType = path.includes("fieldManager") ? "apply-patch+yaml" : "merge-patch+json";
    const type = `application/${method === "PATCH" ? patchType : "json"}`;
    const headers = { authorization: `Bearer ${token}`, "content-type": type };
    return new Promise((resolve, reject) => {
      const options = { host: "127.0.0.1", port: this.#port, method, path, headers, rejectUnauthorized: false };
      request({ ...options, agent: false }, (response) =>
        text(response).then(
          (body) => resolve({ status: response.statusCode!, body, warning: response.headers.warning }),
          reject,
        ),
      )
        .on("error", reject)
        .end(body && JSON.stringify(body));
    });
  }

  /** A path without a leading slash, such as `apps/statefulsets` or `core/secrets`, is inside the namespace. */
  async call(method: string, path: string, body?: object): Promise<Resource> {
    const [, group, rest] = /^([\w.]+)\/(.*)$/.exec(path) ?? [];
    const inside = `${group === "core" ? "/api" : `/apis/${group}`}/v1/namespaces/${namespace}/${rest}`;
    const response = await this.#request(method, group === undefined ? path : inside, body);
    assert(response.status < 300, `${method} ${path}: ${response.body}`);
    // The API server warns about unknown fields, and about violations of the restricted Pod Security Standard.
    assert.equal(response.warning, undefined);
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

  /**
   * Like a GitOps tool: renders the chart without cluster access, applies the result, and deletes every other object
   * that has the release's label. It knows no hooks and no annotation that would keep an object.
   */
  async sync(...flags: string[]): Promise<void> {
    const { status, stdout, stderr } = await this.helm("template", "quorate", chartDir, ...flags);
    assert.equal(status, 0, stderr);
    const applied = new Set<string>();
    for (const resource of parseAllDocuments(stdout).map((document) => document.toJS())) {
      const path = `${collections[resource.kind]}/${resource.metadata.name}`;
      resource.metadata.labels[trackingLabel] = "quorate";
      await this.call("PATCH", `${path}?fieldManager=gitops&force=true`, resource);
      applied.add(path);
    }
    for (const [kind, collection] of Object.entries(collections)) {
      const { items } = await this.call("GET", `${collection}?labelSelector=${trackingLabel}=quorate`);
      for (const { metadata } of items) {
        if (applied.has(`${collection}/${metadata.name}`)) continue;
        if (kind === "PersistentVolumeClaim") await this.deleteClaim(metadata.name);
        else await this.call("DELETE", `${collection}/${metadata.name}`);
      }
    }
  }

  /** Creates a claim as the StatefulSet controller does, unless it exists. */
  async createClaim(name: string): Promise<void> {
    const { items } = await this.call("GET", "core/persistentvolumeclaims");
    if (items.some(({ metadata }: Resource) => metadata.name === name)) return;
    const { selector, volumeClaimTemplates } = (await this.call("GET", "apps/statefulsets/quorate")).spec;
    const metadata = { name, labels: selector.matchLabels };
    await this.call("POST", "core/persistentvolumeclaims", { metadata, spec: volumeClaimTemplates[0].spec });
  }

  async deleteClaim(name: string): Promise<void> {
    await this.call("PATCH", `core/persistentvolumeclaims/${name}`, { metadata: { finalizers: null } });
    await this.call("DELETE", `core/persistentvolumeclaims/${name}`);
    rmSync(this.claimDir(name), { recursive: true });
  }

  /** Runs a program with the cluster's host names, and `quorate` on PATH. */
  launch(args: readonly string[], env: NodeJS.ProcessEnv = {}, ordinal = clientOrdinal): TestProcess {
    const script = `
      for file in hosts resolv.conf; do mount --bind '${this.#dir}'/$file /etc/$file; done
      if [ -n "$ACCOUNT_DIR" ]; then
        mount -t tmpfs none /var/run
        mkdir -p /var/run/secrets/kubernetes.io
        ln -s "$ACCOUNT_DIR" /var/run/secrets/kubernetes.io/serviceaccount
      fi
      exec "$@"`;
    return this.#machines.get(ordinal)!.launch("unshare", ["--mount", "sh", "-ec", script, "-", ...args], {
      env: { PATH: `${this.#dir}:${process.env["PATH"]}`, ...env },
      // The discovery pod runs shell scripts there. Their children must end with them, as they do in a container.
      detached: ordinal === clientOrdinal,
    });
  }

  /** Returns the command and the environment of a pod's container. @param isNew Whether to create its volumes. */
  async #container(spec: Resource, container: Resource, name: string, isNew: boolean) {
    const { volumes } = spec;
    const paths = new Map<string, string>();
    const root = join(this.#dir, "pods", name);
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
    const shared = (await Promise.all(maps)).flatMap(({ data }) => Object.entries<string>(data));
    const own: [string, string][] = container.env.map((each: Resource) => [each.name, expand(each.value ?? name)]);
    if (isNew && spec.automountServiceAccountToken) {
      await this.#writeAccount(spec.serviceAccountName, join(root, "account"));
      // One pod gets an IPv6 address, which is not in the API server's certificate.
      const host = name === "quorate-2" ? `::ffff:${this.#machines.get(clientOrdinal)!.address}` : apiHost;
      own.push(["ACCOUNT_DIR", join(root, "account")], ["KUBERNETES_SERVICE_HOST", host]);
    }
    return {
      args: [...(container.command ?? ["quorate"]), ...(container.args ?? [])].map(expand),
      env: Object.fromEntries([...shared.map(([key, value]) => [key, expand(value)]), ...own]),
    };
  }

  async #writeAccount(name: string, dir: string): Promise<void> {
    const { status } = await this.call("POST", `core/serviceaccounts/${name}/token`, { spec: {} });
    mkdirSync(dir);
    const files = { namespace, token: status.token, "ca.crt": readFileSync(join(this.#dir, "apiserver.crt")) };
    for (const [file, content] of Object.entries(files)) writeFileSync(join(dir, file), content);
  }

  async podSpec(): Promise<Resource> {
    return (await this.call("GET", "apps/statefulsets/quorate")).spec.template.spec;
  }

  async startPod(ordinal: number): Promise<TestProcess> {
    const [spec, name] = [await this.podSpec(), `quorate-${ordinal}`];
    rmSync(join(this.#dir, "pods", name), { recursive: true, force: true });
    const { args, env } = await this.#container(spec, spec.containers[0], name, true);
    await this.createClaim(`data-quorate-${ordinal}`);
    this.pods.set(ordinal, this.launch(args, env, ordinal));
    return this.pods.get(ordinal)!;
  }

  /** Like `kubectl exec`. */
  async exec(ordinal: number, ...args: string[]): Promise<TestProcess> {
    const spec = await this.podSpec();
    const { env } = await this.#container(spec, spec.containers[0], `quorate-${ordinal}`, false);
    const child = this.launch(args, env, ordinal);
    await child.closed;
    return child;
  }

  /** Starts one discovery pod, on the clients' machine. Returns its containers. */
  async startDiscovery(): Promise<TestProcess[]> {
    const { spec } = (await this.call("GET", "apps/deployments/quorate-discovery")).spec.template;
    const containers: TestProcess[] = [];
    for (const container of spec.containers) {
      const { args, env } = await this.#container(spec, container, "discovery", true);
      containers.push(this.launch(args, env));
    }
    return containers;
  }

  /** Returns whether the probes of a member's pod or of the discovery pod succeed. */
  async probe(pod: number | "discovery", ...kinds: ("startup" | "liveness" | "readiness")[]): Promise<boolean> {
    const owner = pod === "discovery" ? "apps/deployments/quorate-discovery" : "apps/statefulsets/quorate";
    const [container] = (await this.call("GET", owner)).spec.template.spec.containers;
    const { address } = this.#machines.get(pod === "discovery" ? clientOrdinal : pod)!;
    const urls = kinds.map((kind) => {
      const { path, port: name } = container[`${kind}Probe`].httpGet;
      const { containerPort } = container.ports.find((port: Resource) => port.name === name);
      return `http://${address}:${containerPort}${path}`;
    });
    return (await this.launch(["curl", "-sf", "--fail-early", "--noproxy", "*", "-m", "10", ...urls]).closed)[0] === 0;
  }

  async close(): Promise<void> {
    await Promise.all([this.#network.close(), ...this.#controlPlane.map((child) => child.kill())]);
  }
}
