// Calls the Kubernetes API in the pod's namespace, with the pod's ServiceAccount. Every call rejects after a timeout.
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import type { IncomingMessage } from "node:http";
import { request } from "node:https";
import { isIPv6 } from "node:net";
import { text } from "node:stream/consumers";

const accountDir = "/var/run/secrets/kubernetes.io/serviceaccount";
const timeoutMs = 5000;

/** Returns the desired number of pods of a StatefulSet. */
export async function readReplicas(statefulSet: string): Promise<number> {
  const scale = await call("/apis/apps/v1", `statefulsets/${statefulSet}/scale`);
  if (scale === undefined) throw new Error(`the StatefulSet ${statefulSet} does not exist`);
  // The API omits a zero.
  const replicas: unknown = JSON.parse(scale).spec.replicas ?? 0;
  if (!Number.isSafeInteger(replicas)) throw new Error("the response has an invalid number of replicas");
  return replicas as number;
}

/** Returns the data of a ConfigMap, or undefined if it does not exist. */
export async function readConfigMap(name: string): Promise<{ readonly [key: string]: string } | undefined> {
  const configMap = await call("/api/v1", `configmaps/${name}`);
  return configMap === undefined ? undefined : (JSON.parse(configMap).data ?? {});
}

/**
 * Sets one key of a ConfigMap, which is created if necessary. It uses a server-side apply, because RBAC can limit that to
 * one name. Each key has its own field manager, because an apply deletes the other keys of its manager.
 */
export async function setConfigMapKey(name: string, key: string, value: string): Promise<void> {
  const manifest = { apiVersion: "v1", kind: "ConfigMap", metadata: { name }, data: { [key]: value } };
  const result = await call("/api/v1", `configmaps/${name}?fieldManager=quorate-${key}&force=true`, manifest);
  if (result === undefined) throw new Error("the namespace does not exist");
}

/** Gets an object, or applies `manifest` to it. Resolves to the response body, or to undefined for status 404. */
async function call(group: string, resource: string, manifest?: object): Promise<string | undefined> {
  // Read each time, because the kubelet replaces the token.
  const read = async (name: string): Promise<string> => (await readFile(`${accountDir}/${name}`, "utf8")).trim();
  const [namespace, token, ca] = await Promise.all([read("namespace"), read("token"), read("ca.crt")]);
  const host = process.env["KUBERNETES_SERVICE_HOST"];
  const outgoing = request({
    host,
    // Some releases of Node.js fail to match an IPv6 address in a certificate (nodejs/node#64144).
    ...(isIPv6(host ?? "") && { servername: "kubernetes.default.svc" }),
    port: process.env["KUBERNETES_SERVICE_PORT"],
    method: manifest === undefined ? "GET" : "PATCH",
    path: `${group}/namespaces/${namespace}/${resource}`,
    headers: { authorization: `Bearer ${token}`, "content-type": "application/apply-patch+yaml" },
    ca,
    signal: AbortSignal.timeout(timeoutMs),
  });
  // An error after the response has begun also ends its body, and is reported from there.
  outgoing.on("error", () => undefined);
  const [response] = (await once(outgoing.end(manifest && JSON.stringify(manifest)), "response")) as [IncomingMessage];
  const { statusCode = 0 } = response;
  const body = await text(response);
  if (statusCode === 404) return undefined;
  if (statusCode < 300) return body;
  throw new Error(`the API server responded with status ${statusCode}: ${body.slice(0, 500).trim()}`);
}
