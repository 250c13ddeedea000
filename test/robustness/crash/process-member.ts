// Runs a member as a child process, for tests that inspect its exit status and log.
import type { TestContext } from "node:test";
import { freeUrls, memberFlags } from "../../support/members.ts";
import { quorateProgram } from "../../support/paths.ts";
import { launch, type TestProcess } from "../../support/process.ts";
import { readyText } from "../../support/server-under-test.ts";

export interface Ended {
  readonly status: number | null;
  readonly signal: NodeJS.Signals | null;
  /** Its stderr. */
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
 * Starts a member and resolves when it is ready or has exited.
 * @param openFilesMax The limit for `ulimit -n`.
 */
export async function startProcess(t: TestContext, dataDir: string, openFilesMax?: number): Promise<ProcessMember> {
  const { clientUrl: url, peerUrl } = await freeUrls();
  const flags = memberFlags({ dataDir, clientUrl: url, peerUrl });
  const limit = openFilesMax === undefined ? "" : `ulimit -n ${openFilesMax} && `;
  // With CAP_DAC_OVERRIDE, root may write to any directory, and a test of file permissions would check nothing.
  const restrict = process.getuid?.() === 0 ? ["setpriv", "--bounding-set=-dac_override", "--inh-caps=-all"] : [];
  const command = [...restrict, process.execPath, quorateProgram, ...flags];
  const child = launch("sh", ["-c", `${limit}exec "$@"`, "sh", ...command]);
  t.after(() => child.kill());
  const ended = child.closed.then(([status, signal]) => ({ status, signal, log: child.stderr }));
  await child.waitForOutput(() => child.stderr.includes(readyText) || !child.isRunning);
  return { child, url, peerUrl, ended, log: () => child.stderr };
}

/** Parses the JSON lines of a log, skipping any output of the runtime. */
export function linesOf(log: string): readonly { readonly level: string; readonly msg: string }[] {
  return log
    .split("\n")
    .filter((line) => line.startsWith("{"))
    .map((line) => JSON.parse(line) as { level: string; msg: string });
}
