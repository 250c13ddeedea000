// `doctor`: checks every member of a cluster and reports problems, warnings and suggested fixes.

import { type Client, QuorateError } from "../../../sdk/index.ts";
import { type Finding, runDoctor } from "../../diagnostics/index.ts";
import type { Command } from "../client/command.ts";
import { SilentExit } from "../client/command-error.ts";
import { readTls } from "../client/connect.ts";
import type { CommandContext } from "../client/context.ts";
import { printFindings, rootCommands, withFlags } from "../client/diagnosis-output.ts";

export const commands: readonly Command[] = [
  {
    name: "doctor",
    summary: "Diagnoses the cluster and suggests fixes",
    details:
      "Also works with etcd. Prints text on a terminal and JSON otherwise. Exits with status 1 if it " +
      "finds a problem; warnings do not affect the status.",
    run,
  },
];

/** The root role can belong to any user, including a certificate's. Returns `undefined` if the cluster cannot tell. */
function hasRootRole(client: Client, timeout: number): Promise<boolean | undefined> {
  return client.auth.roles.list({ timeout }).then(
    () => true,
    (error: unknown) => (error instanceof QuorateError && error.code === "PERMISSION_DENIED" ? false : undefined),
  );
}

export const isTimeout = ({ code, values }: Finding): boolean =>
  code === "member.unresponsive" || String(values["reason"]).includes("timed out");

async function run(context: CommandContext): Promise<void> {
  context.expectAtMost(0, "doctor takes no arguments");
  const { flags } = context;
  // Connect lazily: an unreachable cluster is a finding, not an error.
  const client = await context.connect(await context.endpoints(), { lazy: true });
  const timeoutMs = flags.durationMs("dial-timeout");
  const found = await runDoctor(client, { tls: readTls(flags, ""), timeoutMs });
  const isRoot = found.some(({ advice }) => rootCommands.test(advice ?? ""))
    ? await hasRootRole(client, timeoutMs)
    : undefined;
  const findings = withFlags(context, found, isRoot);
  await printFindings(context, findings, { kind: "findings", findings });
  if (findings.some(isTimeout)) context.warn(`A check got no response within ${timeoutMs} ms (--dial-timeout).`);
  if (findings.some(({ level }) => level === "problem")) throw new SilentExit(1);
}
