// HTTP, TCP and gRPC probes. Each opens a new connection, so it also verifies that clients can connect. A host name is
// resolved once and the connection goes to the resulting address, so DNS cannot change the target after it was allowed.

import { lookup } from "node:dns/promises";
import { once } from "node:events";
import { request as httpRequest, type IncomingMessage } from "node:http";
import { connect as connectHttp2, type IncomingHttpHeaders } from "node:http2";
import { request as httpsRequest } from "node:https";
import { connect, isIP } from "node:net";
import { type ConnectionOptions, connect as connectTls } from "node:tls";
import { joinHostPort } from "../../../lib/net/host-port.ts";
import { dialsOwnMachine } from "../../../lib/net/loopback.ts";
import { serverNameOptions } from "../../../lib/net/server-name.ts";
import { type CheckFields, describeTarget, type ProbeTarget, targetOf } from "../../registry/records/check-options.ts";
import type { ProbeAllowList } from "./allow-list.ts";

const deniedText = "is not on the allow list of the health checker; add its network and port";

/** Whether a check is critical because the allow list does not cover its target, which says nothing about its health. */
export const isDenial = (output: string): boolean => output.endsWith(deniedText);

/** What a probe that did not fail has found. */
interface Outcome {
  /** The target is alive, but reports that it is overloaded. */
  readonly warning?: string;
  readonly redirect?: URL;
}

/** One attempt of a probe, at one of the addresses of its host. */
interface Attempt {
  readonly check: CheckFields;
  readonly target: ProbeTarget;
  readonly address: string;
  readonly signal: AbortSignal;
}

const maxHeaderBytes = 16_384;
const maxGrpcResponseBytes = 4096;
const maxAddresses = 8;
const maxRedirects = 10;
const redirectStatuses = new Set([301, 302, 303, 307, 308]);

/**
 * Returns a function that runs the probe once. It rejects with the reason if the probe fails, and resolves to the reason
 * of a warning, if there is one.
 *
 * @param allowList `"any"` is for a process that probes a target of its own choice.
 * @throws {InvalidArgumentError} The target is malformed.
 */
export function createProbe(
  check: CheckFields,
  allowList: ProbeAllowList | "any",
): (context: { readonly signal: AbortSignal }) => Promise<string | undefined> {
  targetOf(check);
  return async ({ signal }) => {
    for (let current = check, redirects = 0; redirects <= maxRedirects; redirects++) {
      const { warning, redirect } = (await probeOnce(current, allowList, signal)) ?? {};
      if (redirect === undefined) return warning;
      current = redirected(current, redirect);
    }
    throw new Error(`${describeTarget(check)} redirected more than ${maxRedirects} times`);
  };
}

async function probeOnce(
  check: CheckFields,
  allowList: ProbeAllowList | "any",
  signal: AbortSignal,
): Promise<Outcome | undefined> {
  const target = targetOf(check);
  const { host, port } = target;
  const probe = check.http !== undefined ? probeHttp : check.grpc !== undefined ? probeGrpc : probeTcp;
  const resolved = await resolveHost(host);
  const allowed = resolved.filter((address) => allowList === "any" || allowList.allows(address, port));
  let failure: unknown = new Error(`${joinHostPort(host, port)} ${deniedText}`);
  for (const address of allowed.slice(0, maxAddresses)) {
    signal.throwIfAborted();
    try {
      return await probe({ check, target, address, signal });
    } catch (error) {
      // A server often listens on only one of the addresses of its name, as with `localhost`.
      if ((error as NodeJS.ErrnoException).syscall !== "connect") throw error;
      failure = error;
    }
  }
  throw failure;
}

/** Returns the check for the target of a redirect. Credentials stay with their host, and never move to plaintext. */
function redirected(check: CheckFields, location: URL): CheckFields {
  const [from, to] = [targetOf(check), targetOf({ http: location.href })];
  if (dialsOwnMachine(to.host) && !dialsOwnMachine(from.host) && check.runOn === undefined) {
    throw new Error(`${describeTarget(check)} redirected to ${to.host}, which is the checker's own host`);
  }
  const isTrusted = to.host === from.host && (to.isTls || !from.isTls);
  const { username, password } = isTrusted ? new URL(check.http!) : { username: "", password: "" };
  const http = Object.assign(location, { username, password }).href;
  return isTrusted ? { ...check, http } : { ...check, http, headers: undefined, tlsServerName: undefined };
}

/** Lookups cannot be canceled and occupy the thread pool, so a host has at most one in flight. */
const lookups = new Map<string, Promise<readonly string[]>>();

async function resolveHost(host: string): Promise<readonly string[]> {
  if (isIP(host) !== 0) return [host];
  const pending =
    lookups.get(host) ??
    lookup(host, { all: true })
      .then((found) => found.map(({ address }) => address))
      .finally(() => lookups.delete(host));
  lookups.set(host, pending);
  return pending;
}

function tlsOptions({
  check,
  target,
}: Attempt): Pick<ConnectionOptions, "rejectUnauthorized" | "servername" | "checkServerIdentity"> {
  const servername = check.tlsServerName ?? (isIP(target.host) === 0 ? target.host : undefined);
  return {
    rejectUnauthorized: check.tlsSkipVerify !== true,
    ...(servername === undefined ? {} : serverNameOptions(servername)),
  };
}

async function probeTcp({ target, address, signal }: Attempt): Promise<undefined> {
  const socket = connect({ host: address, port: target.port });
  try {
    await once(socket, "connect", { signal });
  } finally {
    socket.destroy();
  }
}

async function probeHttp(attempt: Attempt): Promise<Outcome | undefined> {
  const { check, target, address, signal } = attempt;
  const url = new URL(check.http!);
  const request = (target.isTls ? httpsRequest : httpRequest)({
    host: address,
    port: target.port,
    path: target.path,
    method: check.method ?? "GET",
    // Later headers replace earlier ones, regardless of case.
    headers: { host: url.host, "user-agent": "quorate-health-check", ...check.headers },
    auth: url.username === "" ? undefined : decodeURIComponent(`${url.username}:${url.password}`),
    // The global agent may reuse connections or use a proxy.
    agent: false,
    maxHeaderSize: maxHeaderBytes,
    ...tlsOptions(attempt),
  });
  // Destroying the request below emits an error if no response has arrived.
  request.on("error", () => undefined);
  try {
    const [{ statusCode = 0, headers }] = (await once(request.end(), "response", { signal })) as [IncomingMessage];
    if (statusCode >= 200 && statusCode < 300) return undefined;
    const message = `${describeTarget(check)} returned HTTP status ${statusCode}`;
    if (statusCode === 429) return { warning: message };
    const { location } = headers;
    if (!redirectStatuses.has(statusCode) || location === undefined || check.followRedirects === false) {
      throw new Error(message);
    }
    const redirect = URL.canParse(location, url.href) ? new URL(location, url) : undefined;
    if (redirect === undefined || !/^https?:$/.test(redirect.protocol)) throw new Error(`${message} to no HTTP URL`);
    return { redirect };
  } finally {
    request.destroy();
  }
}

/** Names of `HealthCheckResponse.ServingStatus`, by value. */
const servingStatuses = ["UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"];

/** Calls `grpc.health.v1.Health/Check` over plain HTTP/2, because a gRPC channel would choose the address itself. */
async function probeGrpc(attempt: Attempt): Promise<undefined> {
  const { target, address, signal } = attempt;
  const destination = { host: address, port: target.port };
  const socket = target.isTls
    ? connectTls({ ...destination, ...tlsOptions(attempt), ALPNProtocols: ["h2"] })
    : connect(destination);
  try {
    await once(socket, target.isTls ? "secureConnect" : "connect", { signal });
    const session = connectHttp2(`${target.isTls ? "https" : "http"}://${joinHostPort(target.host, target.port)}`, {
      createConnection: () => socket,
      settings: { enablePush: false, maxHeaderListSize: maxHeaderBytes },
    });
    try {
      const stream = session.request({
        ":method": "POST",
        ":path": "/grpc.health.v1.Health/Check",
        "content-type": "application/grpc",
        te: "trailers",
      });
      const headers: IncomingHttpHeaders = {};
      let body = Buffer.alloc(0);
      session.on("error", (error) => stream.destroy(error));
      // Errors are reported by `once` below; later ones come from closing the session.
      stream.on("error", () => undefined);
      for (const event of ["response", "trailers"]) stream.on(event, (more) => Object.assign(headers, more));
      stream.on("data", (chunk: Buffer) => {
        if (body.length + chunk.length <= maxGrpcResponseBytes) body = Buffer.concat([body, chunk]);
        else stream.destroy(new Error(`gRPC response exceeds ${maxGrpcResponseBytes} bytes`));
      });
      await once(stream.end(encodeHealthRequest(target.path)), "close", { signal });
      checkGrpcResponse(target.path, headers, body);
    } finally {
      session.destroy();
    }
  } finally {
    socket.destroy();
  }
}

/** Returns a gRPC frame with a `HealthCheckRequest`, whose only field is the string `service = 1`. */
function encodeHealthRequest(service: string): Buffer {
  const name = Buffer.from(service);
  const field = [0x0a];
  let length = name.length;
  for (; length >= 0x80; length >>>= 7) field.push((length & 0x7f) | 0x80);
  const frame = Buffer.concat([Buffer.alloc(5), Buffer.from([...field, length]), name]);
  frame.writeUInt32BE(frame.length - 5, 1);
  return frame;
}

function checkGrpcResponse(service: string, headers: IncomingHttpHeaders, body: Buffer): void {
  const code = headers["grpc-status"];
  if (code === undefined) throw new Error("the response has no gRPC status");
  if (code === "5") throw new Error(`unknown service ${JSON.stringify(service)}`);
  if (code === "12") throw new Error("the server does not implement grpc.health.v1.Health");
  if (code !== "0") throw new Error(`gRPC status ${Number(code)}`);
  // After the frame header comes the only field, the enum `status = 1`, which is omitted if it is 0.
  const status = body[5] === 0x08 ? (body[6] ?? 0) : 0;
  if (servingStatuses[status] !== "SERVING") throw new Error(`status is ${servingStatuses[status] ?? status}`);
}
