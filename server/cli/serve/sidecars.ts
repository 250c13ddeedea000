// Programs beside the member that are clients of it: the console, and what answers for services. Each is a process of its own,
// so that neither its work nor its end touches the member.
import { type ChildProcess, fork } from "node:child_process";
import { fileURLToPath } from "node:url";
import type { MemberConfig } from "../../config.ts";
import { canonicalDomain, isDomainName } from "../../discovery/dns/records.ts";
import type { Clock, Timer } from "../../lib/clock.ts";
import type { Logger } from "../../lib/logger.ts";
import { readHostPort } from "./flag-value.ts";
import type { Problem } from "./setting.ts";
import { type SettingsTable, typedAs } from "./settings-table.ts";

export interface Companion {
  /** The command that it runs. */
  readonly name: "console" | "discovery";
  readonly flags: readonly string[];
}

const address = { expected: "host:port", isGood: (text: string) => text === "" || readHostPort(text) !== undefined };
const domain = { expected: "a domain", isGood: (text: string) => isDomainName(canonicalDomain(text)) };
const checks = [
  { name: "console-addr", example: "127.0.0.1:2390", ...address },
  { name: "registry-dns-addr", example: "127.0.0.1:8600", ...address },
  { name: "registry-http-addr", example: "127.0.0.1:8500", ...address },
  { name: "registry-domain", example: "quorate", ...domain },
] as const;

/** A companion would refuse these again and again, by the name of a flag that nobody has typed. */
export function checkCompanions(table: SettingsTable): readonly Problem[] {
  return checks.flatMap(({ name, example, expected, isGood }) => {
    const setting = table.setting(name);
    if (setting === undefined || isGood(setting.text)) return [];
    return [{ label: setting.label, found: `"${setting.text}"`, expected, type: typedAs(setting.label, example) }];
  });
}

export function resolveCompanions(table: SettingsTable): readonly Companion[] {
  const [dns, http] = [table.text("registry-dns-addr"), table.text("registry-http-addr")];
  const mayWrite = table.boolean("console-write");
  const console: Companion = {
    name: "console",
    flags: [`--listen-addr=${table.text("console-addr")}`, `--console-write=${mayWrite}`],
  };
  const discovery: Companion = {
    name: "discovery",
    flags: [`--dns-addr=${dns}`, `--http-addr=${http}`, `--domain=${table.text("registry-domain")}`],
  };
  return [
    ...(table.boolean("console") || mayWrite ? [console] : []),
    ...(dns !== "" || http !== "" ? [discovery] : []),
  ];
}

const program = fileURLToPath(new URL("./sidecar-worker.js", import.meta.url));
const restartMsFirst = 1_000;
const restartMsMax = 60_000;
/** Who ran for so long has started well. */
const soundAfterMs = 60_000;

/** Keeps them running for as long as the member does. */
export class Companions {
  readonly #running: readonly Running[];

  constructor(
    companions: readonly Companion[],
    clientUrls: readonly string[],
    config: MemberConfig,
    clock: Clock,
    logger: Logger,
  ) {
    const flags = connectionFlags(clientUrls[0] ?? "", config);
    this.#running = companions.map((companion) => new Running(companion, flags, clock, logger));
  }

  /** Resolves when all have ended. */
  async close(): Promise<void> {
    await Promise.all(this.#running.map((running) => running.close()));
  }
}

/**
 * How this machine reaches its own member. That it talks to itself is certain, so the name in the certificate, which is for others,
 * does not matter; where clients must show one, the member's own is shown.
 */
function connectionFlags(url: string, { clientTls }: MemberConfig): readonly string[] {
  const endpoint = `--endpoints=${url.replace("//0.0.0.0", "//127.0.0.1").replace("//[::]", "//[::1]")}`;
  if (!/^(https|unixs):/.test(url)) return [endpoint];
  const hasFiles = clientTls !== undefined && "certFile" in clientTls;
  const own = hasFiles ? [`--cert=${clientTls.certFile}`, `--key=${clientTls.keyFile}`] : [];
  return [endpoint, "--insecure-skip-tls-verify=true", ...own];
}

class Running {
  readonly #companion: Companion;
  readonly #connection: readonly string[];
  readonly #clock: Clock;
  readonly #logger: Logger;
  #child: ChildProcess;
  #startedMs = 0;
  #restartMs = restartMsFirst;
  #timer: Timer | undefined;
  #isClosing = false;

  constructor(companion: Companion, connection: readonly string[], clock: Clock, logger: Logger) {
    this.#companion = companion;
    this.#connection = connection;
    this.#clock = clock;
    this.#logger = logger.child("cli/companions");
    this.#child = this.#start();
  }

  async close(): Promise<void> {
    this.#isClosing = true;
    this.#timer?.cancel();
    const { exitCode, signalCode } = this.#child;
    if (exitCode !== null || signalCode !== null) return;
    const ended = new Promise((resolve) => this.#child.once("exit", resolve));
    this.#child.kill("SIGTERM");
    await ended;
  }

  #start(): ChildProcess {
    const { name, flags } = this.#companion;
    this.#startedMs = this.#clock.nowMs();
    // The channel ends with this process, however that ends, and with it the companion.
    const child = fork(program, [name, ...this.#connection, ...flags], {
      stdio: ["ignore", "inherit", "inherit", "ipc"],
    });
    child.unref();
    child.channel?.unref();
    child.once("exit", (status, signal) => this.#onExit(signal ?? status));
    child.once("error", (error) => this.#logger.log("error", `cannot start the ${name}`, { error }));
    return child;
  }

  #onExit(status: number | string | null): void {
    if (this.#isClosing) return;
    if (this.#clock.nowMs() - this.#startedMs > soundAfterMs) this.#restartMs = restartMsFirst;
    const { name } = this.#companion;
    this.#logger.log("warn", `the ${name} ended; it is started again`, { status, "after-ms": this.#restartMs });
    this.#timer = this.#clock.setTimer(this.#restartMs, () => {
      this.#child = this.#start();
    });
    this.#restartMs = Math.min(restartMsMax, 2 * this.#restartMs);
  }
}
