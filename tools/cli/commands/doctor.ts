// `doctor`: checks every member of a cluster and reports problems, warnings and suggested fixes.

import { type Client, QuorateError } from "../../../sdk/index.ts";
import { checkWorkloadsAs } from "../../console/live/workload-check.ts";
import { type Finding, runDoctor } from "../../diagnostics/index.ts";
import type { Command } from "../client/command.ts";
import { SilentExit } from "../client/command-error.ts";
import { readTls } from "../client/connect.ts";
import type { CommandContext } from "../client/context.ts";
import { printFindings, rootCommands, withFlags } from "../client/diagnosis-output.ts";
import { flag } from "../flag.ts";

export const commands: readonly Command[] = [
  {
    name: "doctor",
    summary: "Diagnoses the cluster and suggests fixes",
    details:
      "Also works with etcd. Prints text that ends with a verdict on a terminal, and otherwise JSON, which always has the " +
      "checks that passed. Exits with status 1 if it finds a problem; warnings do not affect the status.",
    flags: [flag.boolean("all", "Also prints the checks that passed")],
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

/** Returns a line such as `Unhealthy: 1 problem, 2 warnings, 5 checks passed (see --all).` */
function verdictOf(findings: readonly Finding[], isAll: boolean): string {
  const countOf = (level: Finding["level"]): number => findings.filter((finding) => finding.level === level).length;
  const counted = (count: number, noun: string): string => `${count || "no"} ${noun}${count === 1 ? "" : "s"}`;
  const [problems, warnings, passed] = [countOf("problem"), countOf("warning"), countOf("good")];
  const state = problems > 0 ? "Unhealthy" : warnings > 0 ? "Needs attention" : "Healthy";
  const checks = passed === 0 ? "" : `, ${counted(passed, "check")} passed${isAll ? "" : " (see --all)"}`;
  return `${state}: ${counted(problems, "problem")}, ${counted(warnings, "warning")}${checks}.`;
}

async function run(context: CommandContext): Promise<void> {
  context.expectAtMost(0, "doctor takes no arguments");
  const { flags } = context;
  // Connect lazily: an unreachable cluster is a finding, not an error.
  const client = await context.connect(await context.endpoints(), { lazy: true });
  const timeoutMs = flags.durationMs("dial-timeout");
  const found = await runDoctor(client, { tls: readTls(flags, ""), timeoutMs }, async () =>
    checkWorkloadsAs(client, await client.readStatedUser(), { timeoutMs }),
  );
  const isRoot = found.some(({ advice }) => rootCommands.test(advice ?? ""))
    ? await hasRootRole(client, timeoutMs)
    : undefined;
  const findings = withFlags(context, found, isRoot);
  if (findings.some(isTimeout)) context.warn(`A check got no response within ${timeoutMs} ms (--dial-timeout).`);
  const isAll = flags.boolean("all");
  const shown = findings.filter(({ level }) => isAll || level !== "good");
  await printFindings(context, shown, { kind: "findings", findings }, verdictOf(findings, isAll));
  if (findings.some(({ level }) => level === "problem")) throw new SilentExit(1);
}
