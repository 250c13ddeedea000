// `doctor`: looks at every member of a cluster and says what is wrong, what soon will be, and what to type.
import { examine } from "../../diagnostics/index.ts";
import { SilentExit } from "../client/command-error.ts";
import { readTls } from "../client/connect.ts";
import type { CommandContext } from "../client/context.ts";
import { printFindings, withFlags } from "../client/diagnosis-output.ts";

export async function run(context: CommandContext): Promise<void> {
  context.expectAtMost(0, "doctor takes no arguments");
  const { flags } = context;
  // It has something to say about a cluster that cannot be reached, too.
  const client = await context.connect(await context.endpoints(), { lazy: true });
  const found = await examine(client, { tls: readTls(flags, ""), timeoutMs: flags.durationMs("dial-timeout") });
  const findings = withFlags(context, found);
  await printFindings(context, findings, { kind: "findings", findings });
  if (findings.some(({ level }) => level === "problem")) throw new SilentExit(1);
}
