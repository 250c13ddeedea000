// Runs systemd's tools, and waits for the unit to become ready.
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { sleep } from "../../../lib/time/timers.ts";
import { CommandError } from "../client/command-error.ts";
import { unitName } from "./unit.ts";

/** Longer than the unit's TimeoutStopSec. */
const toolTimeoutMs = 60_000;
const pollIntervalMs = 250;

/** Resolves with the tool's output. @throws CommandError */
export async function runTool(tool: string, ...args: string[]): Promise<string> {
  // `su` leaves the sbin directories out of PATH.
  const env = { PATH: `${process.env["PATH"]}:/usr/sbin:/sbin`, LC_ALL: "C.UTF-8" };
  try {
    return (await promisify(execFile)(tool, args, { env, timeout: toolTimeoutMs })).stdout;
  } catch (error) {
    const { stderr, message } = error as Error & { readonly stderr?: string };
    throw new CommandError(`failed to run ${[tool, ...args].join(" ")}: ${stderr?.trim() || message}`);
  }
}

export interface UnitState {
  readonly ActiveState: string;
  readonly SubState: string;
  readonly UnitFileState: string;
  /** The file that systemd has loaded the unit from; empty if there is none. */
  readonly FragmentPath: string;
  /** The ID of a queued start or stop; empty if there is none. */
  readonly Job: string;
  readonly InvocationID: string;
}

export async function unitState(): Promise<UnitState> {
  const properties = "ActiveState,SubState,UnitFileState,FragmentPath,Job,InvocationID";
  const text = await runTool("systemctl", "show", `--property=${properties}`, unitName);
  return Object.fromEntries([...text.matchAll(/^(\w+)=(.*)$/gm)].map(([, name, value]) => [name, value]));
}

/** Returns the warnings, errors and plain text that one run of the unit has logged. */
async function messagesOf({ InvocationID: id }: UnitState): Promise<string[]> {
  if (id === "") return [];
  const text = await runTool("journalctl", "--quiet", "--output=cat", "--lines=300", `_SYSTEMD_INVOCATION_ID=${id}`);
  return text.split("\n").flatMap((line) => {
    try {
      const { level, msg, error, advice } = JSON.parse(line);
      const cause = typeof error === "string" && !msg.includes(error) ? `: ${error}` : "";
      return level === "info" || level === "debug" ? [] : [`${msg}${cause}${advice ? `\n${advice}` : ""}`];
    } catch {
      return line === "" ? [] : [line];
    }
  });
}

/**
 * Waits until the member is ready and its sidecars listen, and reports each distinct message from its log.
 *
 * @param listeners The number of addresses that the sidecars listen on.
 */
export async function waitForUnit(
  listeners: number,
  timeoutMs: number,
  report: (message: string) => void,
): Promise<"ready" | "exited" | "sidecar failed" | "timed out"> {
  const seen = new Set<string>();
  for (const deadlineMs = performance.now() + timeoutMs; performance.now() < deadlineMs;) {
    await sleep(systemClock, pollIntervalMs);
    const state = await unitState();
    const { ActiveState: active, SubState: sub, Job: job } = state;
    const hasExited = sub.includes("auto-restart") || (job === "" && (active === "failed" || active === "inactive"));
    // Otherwise the last lines, which give the cause, may not have reached the journal.
    if (hasExited) await runTool("journalctl", "--sync");
    for (const message of await messagesOf(state)) {
      if (!seen.has(message)) report(message);
      seen.add(message);
    }
    if (hasExited) return "exited";
    if (active !== "active") continue;
    // Sidecars write these lines to the journal, whatever --log-outputs says.
    if ([...seen].some((message) => message.startsWith("Error: "))) return "sidecar failed";
    if ([...seen].filter((message) => / listening on /.test(message)).length >= listeners) return "ready";
  }
  return "timed out";
}
