// The /debug/ endpoints: /debug/vars, /debug/pprof (with --enable-pprof) and /debug/log-level.

import type { MutableLogLevel } from "../../../lib/log/logger.ts";
import { hostNameOf } from "../../../lib/net/foreign-requests.ts";
import { isLoopbackHost } from "../../../lib/net/loopback.ts";
import { parseFields } from "../../../lib/text/json-fields.ts";
import {
  type HttpHandler,
  type HttpRequest,
  type HttpResponse,
  pageNotFound,
  plainText,
  readBody,
} from "../../transport/http/http-handler.ts";
import type { Access } from "../auth/access.ts";
import { wireStatusOf } from "../grpc/errors.ts";
import type { Profiles } from "./profiles.ts";

export interface DebugHandlerOptions {
  /** Returns the variables for /debug/vars. Called for each request. */
  readonly variables: () => { readonly [name: string]: unknown };
  readonly profiles: Profiles | undefined;
  readonly logLevel: MutableLogLevel;
  readonly access: Access;
}

const maxBodyBytes = 1024;
const maxProfileSeconds = 300;

export function createDebugHandler({ variables, profiles, logLevel, access }: DebugHandlerOptions): HttpHandler {
  return async (request) => {
    const body = await readBody(request, maxBodyBytes);
    const { pathname, searchParams } = new URL(request.target, "http://member");
    if (pathname === "/debug/log-level") return handleLogLevel(request, body, logLevel, access);
    const isProfile = profiles !== undefined && /^\/debug\/pprof(\/|$)/.test(pathname);
    if (pathname !== "/debug/vars" && !isProfile) return pageNotFound;
    if (request.method !== "GET") return plainText(405, "Method Not Allowed\n", { allow: "GET" });
    if (!isProfile) return json(variables());
    const name = pathname.split("/")[3] ?? "";
    if (name === "") return { status: 200, headers: { "content-type": "text/html; charset=utf-8" }, body: index };
    if (name === "cmdline") return plainText(200, redactedArguments().join("\0"));
    if (name !== "profile" && name !== "heap" && name !== "allocs") return pageNotFound;
    const seconds = Number(searchParams.get("seconds") ?? 30);
    if (!(seconds > 0 && seconds <= maxProfileSeconds)) {
      return plainText(400, `invalid seconds: expected a positive number up to ${maxProfileSeconds}\n`);
    }
    const profile = await (name === "profile" ? profiles.cpu(seconds, request.signal) : profiles.heap());
    if (profile === undefined)
      return plainText(409, "CPU profiling is already in progress; retry when it has finished\n");
    const headers = {
      "content-type": "application/octet-stream",
      "content-disposition": `attachment; filename="${name}"`,
    };
    return { status: 200, headers, body: profile };
  };
}

/** GET returns the log level and PUT sets it. The body is `{"level":"debug"}`, as in zap's AtomicLevel handler. */
async function handleLogLevel(
  request: HttpRequest,
  body: Buffer,
  dial: MutableLogLevel,
  access: Access,
): Promise<HttpResponse> {
  if (request.method === "GET") return json({ level: dial.level });
  if (request.method !== "PUT") return plainText(405, "Method Not Allowed\n", { allow: "GET, PUT" });
  // Also reject requests with an Origin header, since any web page in a local browser can reach localhost.
  if (!isLocalPeer(request.connection.peer) || request.headers.has("origin")) {
    return plainText(403, "the log level can only be changed from localhost\n");
  }
  // Any local process has a loopback address, and so do the clients of a local proxy. They could silence the log.
  if (!access.isAuthDisabled && !(await isRoot(request, access)))
    return plainText(403, "changing the log level requires the token or certificate of a user with the root role\n");
  const { level } = parseFields(body.toString("utf8"));
  if (typeof level === "string" && dial.set(level)) return json({ level: dial.level });
  return plainText(
    400,
    'invalid request body: expected {"level":"debug"} with one of debug, info, warn, error or fatal\n',
  );
}

async function isRoot({ headers, connection }: HttpRequest, access: Access): Promise<boolean> {
  try {
    (await access.callerOf({ metadata: headers, connection })).check("root");
    return true;
  } catch (error) {
    if (wireStatusOf(error) === undefined) throw error;
    return false;
  }
}

/** Matches loopback addresses and Unix sockets, whose peer is `unknown`. */
const isLocalPeer = (peer: string): boolean => peer === "unknown" || isLoopbackHost(hostNameOf(peer));

const secretFlag = /^(--?discovery-(?:password|user)|--?discovery|--?token)(=|$)/;

/** Returns the command line with secrets redacted. */
export function redactedArguments(args: readonly string[] = process.argv): readonly string[] {
  return args.map((arg, at) => {
    const own = secretFlag.exec(arg);
    if (own !== null && own[2] === "=") return `${own[1]}=...`;
    const before = secretFlag.exec(args[at - 1] ?? "");
    return before !== null && before[2] === "" ? "..." : arg;
  });
}

const index = `<html><head><title>/debug/pprof/</title></head><body>/debug/pprof/
<ul>
<li><a href="profile?seconds=10">profile</a>: CPU profile; set its duration with ?seconds=N (default: 30)</li>
<li><a href="heap">heap</a>: allocation sites of live objects</li>
<li><a href="cmdline">cmdline</a>: command line of this process</li>
</ul>
Read them with "go tool pprof".
</body></html>
`;

const json = (value: object): HttpResponse => ({
  status: 200,
  headers: { "content-type": "application/json; charset=utf-8" },
  body: `${JSON.stringify(value)}\n`,
});
