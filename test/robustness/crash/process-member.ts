// A member as a process of its own, of which the test wants to see how it ends and what it says.
import type { TestContext } from "node:test";
import { freePorts } from "../../support/free-ports.ts";
import { quorateProgram } from "../../support/paths.ts";
import { launch, type TestProcess } from "../../support/process.ts";
import { readyText } from "../../support/server-under-test.ts";

export interface Ended {
  readonly status: number | null;
  readonly signal: NodeJS.Signals | null;
  /** What it wrote to standard error. */
  readonly log: string;
}

export interface ProcessMember {
  readonly child: TestProcess;
  readonly url: string;
  readonly peerUrl: string;
  readonly ended: Promise<Ended>;
  log(): string;
}

/**
 * Starts a member and resolves once it serves, or has ended.
 * @param openFilesMax As `ulimit -n` sets it.
 */
export async function startProcess(t: TestContext, dataDir: string, openFilesMax?: number): Promise<ProcessMember> {
  const [clientPort, peerPort] = await freePorts(2);
  const url = `http://127.0.0.1:${clientPort}`;
  const peerUrl = `http://127.0.0.1:${peerPort}`;
  const flags = [
    ...["--data-dir", dataDir, "--listen-client-urls", url, "--advertise-client-urls", url],
    ...["--listen-peer-urls", peerUrl, "--initial-advertise-peer-urls", peerUrl],
  ];
  const limit = openFilesMax === undefined ? "" : `ulimit -n ${openFilesMax} && `;
  const command = [process.execPath, quorateProgram, ...flags];
  const child = launch("sh", ["-c", `${limit}exec "$@"`, "sh", ...command]);
  t.after(() => child.kill());
  const ended = child.closed.then(([status, signal]) => ({ status, signal, log: child.stderr }));
  await child.waitForOutput(() => child.stderr.includes(readyText) || !child.isRunning);
  return { child, url, peerUrl, ended, log: () => child.stderr };
}

/** The lines of a log, without those that a runtime may write between them. */
export function linesOf(log: string): readonly { readonly level: string; readonly msg: string }[] {
  return log
    .split("\n")
    .filter((line) => line.startsWith("{"))
    .map((line) => JSON.parse(line) as { level: string; msg: string });
}
