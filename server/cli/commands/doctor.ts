// `doctor`: checks every member of a cluster and reports problems, warnings and suggested fixes.

import { examine } from "../../diagnostics/index.ts";
import type { Command } from "../client/command.ts";
import { SilentExit } from "../client/command-error.ts";
import { readTls } from "../client/connect.ts";
import type { CommandContext } from "../client/context.ts";
import { printFindings, withFlags } from "../client/diagnosis-output.ts";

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

async function run(context: CommandContext): Promise<void> {
  context.expectAtMost(0, "doctor takes no arguments");
  const { flags } = context;
  // Connect lazily: an unreachable cluster is a finding, not an error.
  const client = await context.connect(await context.endpoints(), { lazy: true });
  const found = await examine(client, { tls: readTls(flags, ""), timeoutMs: flags.durationMs("dial-timeout") });
  const findings = withFlags(context, found);
  await printFindings(context, findings, { kind: "findings", findings });
  if (findings.some(({ level }) => level === "problem")) throw new SilentExit(1);
}
