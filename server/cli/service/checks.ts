// Health checks for `service register` and `service run`. A check resolves if the instance is healthy and rejects with
// the reason otherwise.
import { spawn } from "node:child_process";
import { connect } from "node:net";
import type { HealthCheck } from "../../../recipes/index.ts";
import { badArguments } from "../client/command-error.ts";
import type { FlagValues } from "../client/flag-values.ts";
import { parseHostPort } from "../client/host-port.ts";

type Run = (context: { readonly signal: AbortSignal }) => Promise<void>;

const kinds: { readonly [flag: string]: (target: string) => Run } = {
  "check-http": checkHttp,
  "check-tcp": checkTcp,
  "check-grpc": checkGrpc,
  "check-command": checkCommand,
};

/** Returns the health check configured by the --check-* flags, or `undefined` if there is none. */
export function readCheck(flags: FlagValues): HealthCheck | undefined {
  const given = Object.keys(kinds).filter((flag) => flags.string(flag) !== "");
  const [flag] = given;
  if (flag === undefined) return undefined;
  if (given.length > 1) {
    const names = given.map((name) => `--${name}`).join(" and ");
    throw badArguments(`${names} are mutually exclusive: use one, or combine them in a --check-command`);
  }
  return {
    run: kinds[flag]!(flags.string(flag)),
    interval: flags.durationMs("check-interval"),
    timeout: flags.durationMs("check-timeout"),
  };
}

function checkHttp(text: string): Run {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url === undefined || !/^https?:$/.test(url.protocol)) {
    throw badArguments(`invalid --check-http: expected a URL, such as http://127.0.0.1:8080/health, got ${text}`);
  }
  return async ({ signal }) => {
    const response = await fetch(url, { signal, redirect: "manual" }).catch((error: Error) => {
      throw error.cause instanceof Error ? error.cause : error;
    });
    await response.body?.cancel();
    if (response.status < 200 || response.status >= 400)
      throw new Error(`${text} returned HTTP status ${response.status}`);
  };
}

function checkTcp(text: string): Run {
  const target = parseHostPort(text, "--check-tcp");
  return ({ signal }) =>
    new Promise((resolve, reject) => {
      const socket = connect({ ...target, signal });
      socket.once("connect", () => {
        socket.destroy();
        resolve();
      });
      socket.once("error", reject);
    });
}

function checkGrpc(text: string): Run {
  const [, scheme = "http://", hostPort = "", service = ""] = /^(https?:\/\/)?([^/]*)\/?(.*)$/.exec(text)!;
  const { host, port } = parseHostPort(hostPort, "--check-grpc");
  const origin = `${scheme}${host.includes(":") ? `[${host}]` : host}:${port}`;
  return async ({ signal }) => {
    const { checkGrpcHealth } = await import("./grpc-health.ts");
    await checkGrpcHealth(origin, service, signal);
  };
}

/** Number of trailing stderr characters kept for the failure message. */
const reasonMax = 300;

function checkCommand(command: string): Run {
  return ({ signal }) =>
    new Promise((resolve, reject) => {
      // Use a new process group, so that a timeout also kills the command's children.
      const child = spawn("/bin/sh", ["-c", command], { stdio: ["ignore", "ignore", "pipe"], detached: true });
      const end = (): void => {
        if (child.pid !== undefined && child.exitCode === null && child.signalCode === null) {
          process.kill(-child.pid, "SIGKILL");
        }
      };
      signal.addEventListener("abort", end, { once: true });
      let result = "";
      child.stderr.on("data", (chunk: Buffer) => {
        result = (result + chunk.toString()).slice(-reasonMax);
      });
      child.once("error", reject);
      child.once("exit", (code, killedBy) => {
        signal.removeEventListener("abort", end);
        child.stderr.destroy();
        if (code === 0) return resolve();
        const reason = result.trim().split("\n").at(-1) ?? "";
        const status = killedBy === null ? `exit status ${code}` : `signal ${killedBy}`;
        reject(new Error(reason === "" ? status : `${status}: ${reason}`));
      });
    });
}
