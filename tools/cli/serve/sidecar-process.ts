// Supervises the member's sidecars. Each is a client in its own process, so its load and its crashes do not affect the member.

import { type ChildProcess, fork } from "node:child_process";
import { fileURLToPath } from "node:url";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { scriptBeside } from "../../../lib/process/system-thread.ts";
import { type Backoff, backoffMs } from "../../../lib/time/backoff.ts";
import type { Clock, Timer } from "../../../lib/time/clock.ts";
import type { MemberConfig } from "../../../server/config.ts";
import { caFileOf, leafFileOf } from "../../../server/pki/pki-paths.ts";
import { variablesOf } from "../client/global-flags.ts";
import { withoutCredentials } from "../process/credentials.ts";
import type { Sidecar } from "./resolve-sidecars.ts";

const commandOf = { console: ["console"], registry: ["registry", "serve"] } as const;
const program = fileURLToPath(scriptBeside(import.meta.url, "sidecar-worker"));
const restartBackoff: Backoff = { initialMs: 1_000, maxMs: 60_000 };
/** A sidecar that ran for this long resets its restart backoff. */
const stableAfterMs = 60_000;

/** Starts the sidecars, which connect to the first client URL of the member. */
export function startSidecars(
  sidecars: readonly Sidecar[],
  clientUrls: readonly string[],
  config: MemberConfig,
  clock: Clock,
  logger: StructuredLogger,
): SidecarProcess[] {
  return sidecars.map(
    (sidecar) => new SidecarProcess(sidecar, connectionFlags(sidecar, clientUrls[0] ?? "", config), clock, logger),
  );
}

function connectionFlags({ name }: Sidecar, url: string, { clientTls, pki }: MemberConfig): readonly string[] {
  const endpoint = `--endpoints=${url.replace("//0.0.0.0", "//127.0.0.1").replace("//[::]", "//[::1]")}`;
  if (!/^(https|unixs):/.test(url)) return [endpoint];
  if (pki !== undefined) {
    // The server certificate names no user, so the console can do only what its users may.
    const leaf = leafFileOf(pki.dir, name === "registry" && pki.sidecarUser !== undefined ? "discovery" : "server");
    return [endpoint, `--cacert=${caFileOf(pki.dir, "client")}`, `--cert=${leaf}`, `--key=${leaf}`];
  }
  const hasFiles = clientTls !== undefined && "certFile" in clientTls;
  const own = hasFiles ? [`--cert=${clientTls.certFile}`, `--key=${clientTls.keyFile}`] : [];
  return [endpoint, "--insecure-skip-tls-verify=true", ...own];
}

/**
 * A sidecar gets the client variables that it connects with, but none of the member's credentials, which include those
 * for S3. The console gets no login, because its users log in themselves.
 */
function sidecarEnvironment(name: Sidecar["name"]): NodeJS.ProcessEnv {
  const login = name === "console" ? [] : ["user", "password", "auth-jwt-token"];
  const passed = ["cert", "key", "pki-dir", ...login].flatMap(variablesOf);
  // SRV discovery could select another cluster. With NOTIFY_SOCKET, the sidecar would become the unit's main process.
  const dropped = [...variablesOf("discovery-srv"), "NOTIFY_SOCKET"];
  const isWanted = ([variable]: [string, unknown]): boolean =>
    !variable.startsWith("AWS_") && !dropped.includes(variable);
  return Object.fromEntries(Object.entries(withoutCredentials(process.env, passed)).filter(isWanted));
}

export class SidecarProcess {
  readonly #sidecar: Sidecar;
  readonly #connection: readonly string[];
  readonly #clock: Clock;
  readonly #logger: StructuredLogger;
  /** Undefined while the sidecar waits for its restart. */
  #child: ChildProcess | undefined;
  #startedMs = 0;
  #restarts = 0;
  #timer: Timer | undefined;
  #isClosing = false;

  constructor(sidecar: Sidecar, connection: readonly string[], clock: Clock, logger: StructuredLogger) {
    this.#sidecar = sidecar;
    this.#connection = connection;
    this.#clock = clock;
    this.#logger = logger.child("cli/sidecars");
    this.#start();
  }

  async close(): Promise<void> {
    this.#isClosing = true;
    this.#timer?.cancel();
    const child = this.#child;
    if (child?.pid === undefined) return;
    const ended = new Promise((resolve) => child.once("exit", resolve));
    child.kill("SIGTERM");
    await ended;
  }

  /** A failure to start, as while the program is being replaced, is retried like an exit. */
  #start(): void {
    this.#startedMs = this.#clock.nowMs();
    try {
      this.#child = this.#fork();
    } catch (error) {
      this.#onExit((error as Error).message);
    }
  }

  #fork(): ChildProcess {
    const { name, flags } = this.#sidecar;
    // The IPC channel closes when this process exits for any reason, which stops the sidecar.
    // An empty --context keeps the sidecar from using the current context of the member's user.
    const child = fork(program, [...commandOf[name], "--context=", ...this.#connection, ...flags], {
      stdio: ["ignore", "inherit", "inherit", "ipc"],
      env: sidecarEnvironment(name),
    });
    child.unref();
    child.channel?.unref();
    child.once("exit", (status, signal) => this.#onExit(signal ?? status));
    child.on("error", (error) => {
      if (child.pid === undefined) this.#onExit(error.message);
      else this.#logger.log("error", `failed to signal the ${name} sidecar`, { error });
    });
    return child;
  }

  #onExit(status: number | string | null): void {
    this.#child = undefined;
    if (this.#isClosing) return;
    if (this.#clock.nowMs() - this.#startedMs > stableAfterMs) this.#restarts = 0;
    const delayMs = Math.round(backoffMs(restartBackoff, ++this.#restarts));
    const { name } = this.#sidecar;
    this.#logger.log("warn", `${name} sidecar exited; restarting`, { status, "after-ms": delayMs });
    this.#timer = this.#clock.setTimer(delayMs, () => this.#start());
  }
}
