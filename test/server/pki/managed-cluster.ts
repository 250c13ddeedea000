// Runs members with managed certificates in this process, on real LMDB and TLS, with a wall clock that tests can advance.
import assert from "node:assert/strict";
import type { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { get } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { mock } from "node:test";
import { setImmediate } from "node:timers/promises";
import { connect } from "node:tls";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { startWithRepairs } from "../../../server/lifecycle/restart.ts";
import { systemEnv } from "../../../server/lifecycle/system-env.ts";
import { renewalCheckIntervalMs } from "../../../server/pki/managed-pki.ts";
import { PkiDir } from "../../../server/pki/pki-dir.ts";
import { caFileOf, leafFileOf } from "../../../server/pki/pki-paths.ts";
import { type OpenMember, startMemberOn } from "../../../server/server.ts";
import { resolveConfig } from "../../../tools/cli/serve/resolve-config.ts";
import { freePorts } from "../../support/free-ports.ts";
import { waitFor } from "../../support/wait.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";

export interface Node {
  readonly flags: readonly string[];
  readonly isInit: boolean;
  readonly dataDir: string;
  readonly pki: PkiDir;
  readonly peerUrl: string;
  readonly clientUrl: string;
  readonly metricsUrl: string;
  member?: OpenMember | undefined;
}

export class ManagedCluster implements AsyncDisposable {
  readonly dir = mkdtempSync(join(tmpdir(), "quorate-test-"));
  /** Every log line of every member, at all levels. */
  readonly log: string[] = [];
  readonly #nodes: Node[] = [];
  readonly #renewalChecks = new Set<() => void>();
  #offsetMs = 0;

  readonly clock: Clock = {
    nowMs: () => systemClock.nowMs(),
    wallMs: () => Date.now() + this.#offsetMs,
    nextTurn: (callback) => systemClock.nextTurn(callback),
    setTimer: (delayMs, callback) => {
      if (delayMs !== renewalCheckIntervalMs) return systemClock.setTimer(delayMs, callback);
      const cancel = (): void => {
        timer.cancel();
        this.#renewalChecks.delete(fire);
      };
      const fire = (): void => {
        cancel();
        callback();
      };
      const timer = systemClock.setTimer(delayMs, fire);
      this.#renewalChecks.add(fire);
      return { cancel };
    },
  };

  readonly logger: StructuredLogger = {
    log: (level, message, fields) => {
      const shown = (_: string, value: unknown) =>
        typeof value === "bigint" || value instanceof Error ? `${value}` : value;
      this.log.push(`${level} ${message} ${JSON.stringify(fields, shown)}`);
    },
    child: () => this.logger,
  };

  /** Advances the wall clock and runs the renewal checks. Waits for them, because a busy member would miss the next call. */
  async advance(byMs: number): Promise<void> {
    this.#offsetMs += byMs;
    const renewals = mock.method(PkiDir.prototype, "renew").mock;
    for (const fire of [...this.#renewalChecks]) fire();
    await setImmediate();
    const results = renewals.calls.map(({ result }) => result);
    renewals.restore();
    await Promise.allSettled(results);
    // The members then set their next timers.
    await setImmediate();
  }

  /** Reserves ports and directories. `init` as the first flag stands for the command. */
  async define(...more: string[]): Promise<Node> {
    const [peerUrl, clientUrl, metricsUrl] = (await freePorts(3)).map(
      (port, index) => `${index === 2 ? "http" : "https"}://127.0.0.1:${port}`,
    ) as [string, string, string];
    const dataDir = join(this.dir, `m${this.#nodes.length}`);
    const isInit = more[0] === "init";
    const flags = [
      `--data-dir=${dataDir}`,
      `--listen-peer-urls=${peerUrl}`,
      `--listen-client-urls=${clientUrl}`,
      `--listen-metrics-urls=${metricsUrl}`,
      ...more.slice(isInit ? 1 : 0),
    ];
    const node = { flags, isInit, dataDir, pki: new PkiDir(`${dataDir}.pki`), peerUrl, clientUrl, metricsUrl };
    this.#nodes.push(node);
    return node;
  }

  async start(node: Node, signal?: AbortSignal): Promise<Node> {
    const resolved = await resolveConfig(node.flags, {}, node.isInit);
    assert(resolved.kind === "config", JSON.stringify(resolved));
    const env = { ...systemEnv, clock: this.clock, hasOwnProcess: false };
    let hasStarted = false;
    // A failed start rejects. If its cleanup is slow, it reports the same error here too.
    const onFailed = (error: unknown): void => assert(!hasStarted, String(error));
    node.member = await startWithRepairs(
      (hooks) => startMemberOn(env, resolved.config.member, { logger: this.logger, ...hooks }),
      { onFailed, ...(signal && { signal }) },
    );
    hasStarted = true;
    return node;
  }

  async stop(node: Node): Promise<void> {
    await node.member?.close();
    node.member = undefined;
  }

  async init(): Promise<{ readonly founder: Node; readonly token: string }> {
    const founder = await this.start(await this.define("init"));
    return { founder, token: founder.member!.joinToken! };
  }

  /** Resolves when the new member is a voter. */
  async join(through: Node, token: string): Promise<Node> {
    const node = await this.start(await this.define(`--join=${through.peerUrl}`, `--token=${token}`));
    await untilVoter(node);
    return node;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#nodes.map((node) => this.stop(node)));
    rmSync(this.dir, { recursive: true, force: true });
  }
}

export const untilVoter = ({ member }: Node): Promise<void> =>
  waitFor("the member is promoted", () => !member!.replica.isLearner, 60_000);

/** Runs a client command that must succeed, and returns its output. */
export async function mustRunCli(...args: string[]): Promise<string> {
  const { status, stdout, stderr } = await runInProcess(args);
  assert.equal(status, 0, `${args.join(" ")}: ${stderr}`);
  return stdout.toString();
}

/** Runs a client command with the credentials of a member. */
export const asRoot = (node: Pick<Node, "pki">, ...args: string[]): Promise<string> =>
  mustRunCli(`--pki-dir=${node.pki.path}`, ...args);

/** Issues a client certificate and returns the flags that use it. */
export async function issueFlags(node: Node, user: string, out: string): Promise<string[]> {
  const { cacert, cert, key } = JSON.parse(await asRoot(node, "cert", "issue", user, `--output=${out}`));
  return [`--cacert=${cacert}`, `--cert=${cert}`, `--key=${key}`];
}

/** Returns the certificate that a listener presents in a verified handshake. */
export async function presented(node: Node, side: "peer" | "client"): Promise<X509Certificate> {
  const own = readFileSync(leafFileOf(node.pki.path, side === "peer" ? "peer" : "root"));
  const port = Number(new URL(side === "peer" ? node.peerUrl : node.clientUrl).port);
  const ca = readFileSync(caFileOf(node.pki.path, side));
  const socket = connect({ host: "127.0.0.1", port, ca, cert: own, key: own });
  try {
    await once(socket, "secureConnect");
    return socket.getPeerX509Certificate()!;
  } finally {
    socket.destroy();
  }
}

/** Returns the value of a series, or NaN if it is absent. */
export async function metricOf(metricsUrl: string, series: string): Promise<number> {
  const [response] = await once(get(`${metricsUrl}/metrics`, { agent: false }), "response");
  const line = (await text(response)).split("\n").find((each) => each.startsWith(`${series} `));
  return Number(line?.slice(series.length + 1));
}

/** Resolves once a command reports a certificate error. The CLI redials until its timeout, so that is kept short. */
export const untilCertificateError = (...args: string[]): Promise<void> =>
  waitFor("the certificate is rejected", async () => {
    const { status, stderr } = await runInProcess(["--dial-timeout=500ms", ...args, "get", "a"]);
    assert.notEqual(status, 0);
    return /certificate/.test(stderr);
  });

/** Resolves once both listeners of every member present a certificate that satisfies `isDone`. */
export async function untilPresented(
  nodes: readonly Node[],
  isDone: (certificate: X509Certificate, side: "peer" | "client") => boolean,
): Promise<void> {
  for (const node of nodes) {
    for (const side of ["peer", "client"] as const) {
      await waitFor("the listener has reloaded", async () => isDone(await presented(node, side), side), 60_000, 500);
    }
  }
}
