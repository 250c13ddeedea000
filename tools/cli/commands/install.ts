// `install` and `uninstall`: a member as a systemd service.
import { existsSync, rmSync } from "node:fs";
import { shellQuote } from "../../../lib/text/shell-quote.ts";
import type { Client } from "../../../sdk/index.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError, exitStatus } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { describeRecoveryKey, ensureRecoveryKey } from "../credentials/certificates.ts";
import { connectAsRoot, tokenCreate } from "../credentials/join-tokens.ts";
import { flag } from "../flag.ts";
import type { Plan } from "../install/plan.ts";
import { droppedFlags, findUnprotected, installSteps, type Step, uninstallSteps } from "../install/steps.ts";
import { type UnitState, unitState, waitForUnit } from "../install/systemd.ts";
import { initFile, settingsFile, tokenFile, unitFile } from "../install/unit.ts";
import { lines, print } from "../printers/report.ts";
import { flagsByName } from "../serve/flags-table.ts";

const commonFlags = [
  flag.boolean("dry-run", "Show the changes without making them"),
  flag.string("write-out", "Output format: simple or json; by default simple on a terminal", "simple", { short: "w" }),
];
const serverFlags = [...flagsByName.values()].filter(({ isCommandLineOnly }) => isCommandLineOnly !== true);
const usage =
  "install takes `init` for a new cluster, the --join and --token that `quorate token create` prints, or `serve`";
const tokenTtlMs = 24n * 3_600_000n;

const install: Command = {
  name: "install",
  usage: "(init | --join <url> --token <token> | serve) [server flags]",
  summary: "Runs a member as a systemd service",
  details:
    "Accepts the flags of `quorate serve`, and its variables. Creates the user quorate, its directories and the unit, starts " +
    "the member and waits until it is ready. To change a setting, run it again with all flags; the member restarts only " +
    "if something has changed. Needs root. Use `serve` for a member with your own certificates, or none.",
  isStandalone: true,
  flags: [
    ...commonFlags,
    flag.duration("timeout", "Time to wait for the member to become ready", "2m"),
    // The member's own parser validates the values, and judges a repeated flag.
    ...serverFlags.map(({ name, type }) => ({
      ...flag[type === "boolean" ? type : "list"](name, ""),
      isHidden: true,
    })),
  ],
  async run(context) {
    const { flags, io } = context;
    const command = memberCommandOf(context);
    const given = serverFlags.flatMap(({ name }) => flags.occurrences(name).map((value) => `--${name}=${value}`));
    const { planInstall } = await import("../install/plan.ts");
    const plan = await planInstall(command, given, io.environment);
    checkHost("install");
    const state = await unitState();
    for (const name of droppedFlags(plan))
      context.warn(`${name} is not among the flags, so it returns to its default.`);
    // Only a warning: that user may be the administrator, and root is already running this program.
    for (const path of new Set(plan.program.flatMap((file) => findUnprotected(file) ?? []))) {
      context.warn(
        `A user other than root can change ${path}, and so replace the service's program and read its data and keys. ` +
          "Make the installation and its parent directories writable only by root.",
      );
    }
    const { steps, starts } = await installSteps(plan, state);
    if (flags.boolean("dry-run")) {
      const settings = plan.settings.replace(/^(\w+_(?:PASSWORD|USER))=.*/gm, "$1=(hidden)");
      return printDryRun(context, steps, { [settingsFile]: settings, [unitFile]: plan.unit });
    }
    await apply(context, steps);
    if (starts) await awaitMember(context, plan, state);
    const { joinCommand, recovery } = command === "init" ? await createSecrets(context, plan) : {};
    const { name, advertiseClientUrls: clientUrls, dataDir, pki } = plan.config.member;
    const result = {
      steps: describe(steps),
      name,
      clientUrls,
      dataDir,
      pkiDir: pki?.dir,
      joinCommand,
      recoveryKey: recovery?.key,
    };
    await print(context, result, () => summary(plan, starts, joinCommand, recovery?.key && recovery.text));
  },
};

/** Returns the command with which the unit starts the member. */
function memberCommandOf({ args, flags }: CommandContext): "init" | "serve" {
  // The join command that `token create` prints has only flags, and `install` accepts it as it is.
  if (args.length === 0 && flags.isGiven("join")) return "serve";
  const [command] = args;
  if (args.length === 1 && (command === "init" || command === "serve")) return command;
  throw badArguments(usage);
}

const uninstall: Command = {
  name: "uninstall",
  summary: "Stops and removes the service that `install` created, and keeps the data",
  details:
    "The data, the certificates and the user quorate stay, and the cluster still counts the member, so the same `install` " +
    "command brings it back. To take it out of the cluster permanently, run `member remove` first. Needs root.",
  isStandalone: true,
  flags: commonFlags,
  async run(context) {
    context.expectAtMost(0, "uninstall takes no arguments");
    checkHost("uninstall");
    const steps = uninstallSteps();
    if (context.flags.boolean("dry-run")) return printDryRun(context, steps, {});
    await apply(context, steps);
    const text = "Removed the service. The member's data and certificates are kept, and its cluster is unchanged.\n";
    await print(context, { steps: describe(steps) }, () =>
      steps.length > 0 ? text : "The service is not installed.\n",
    );
  },
};

/** A dry run needs root too, because it compares files that only root can read. */
function checkHost(verb: string): void {
  if (!existsSync("/run/systemd/system")) {
    throw new CommandError(
      `failed to ${verb} the service: this host does not run systemd; run \`quorate init\` or \`quorate --join\` with your process manager`,
    );
  }
  if (process.getuid?.() !== 0) throw new CommandError(`failed to ${verb} the service: it needs root; use sudo`);
}

const describe = (steps: readonly Step[]): string[] => steps.map(({ description }) => description);

const printDryRun = (context: CommandContext, steps: readonly Step[], files: { readonly [path: string]: string }) =>
  print(context, { steps: describe(steps), files }, () =>
    [
      ...Object.entries(files).map(([path, text]) => `==> ${path}\n${text}`),
      lines(steps.length > 0 ? describe(steps).map((step) => `Would ${step}`) : ["Nothing would change."]),
    ].join("\n"),
  );

async function apply(context: CommandContext, steps: readonly Step[]): Promise<void> {
  for (const { description, apply } of steps) {
    context.warn(`- ${description}`);
    try {
      await apply();
    } catch (error) {
      throw error instanceof CommandError
        ? error
        : new CommandError(`failed to ${description}: ${(error as Error).message}`);
    }
  }
}

async function awaitMember(context: CommandContext, { config }: Plan, before: UnitState): Promise<void> {
  context.warn("- wait until the member is ready");
  const listeners = config.sidecars.reduce((sum, { listenerCount }) => sum + listenerCount, 0);
  const outcome = await waitForUnit(listeners, context.flags.durationMs("timeout"), (message) =>
    context.io.errors.write(lines(message.split("\n").map((line) => `  ${line}`))),
  );
  const log = "`journalctl -u quorate` shows the log";
  if (outcome === "timed out") {
    throw new CommandError(
      `failed to wait for the member: it is not ready after ${context.flags.string("timeout")}, and keeps trying. ` +
        `It needs a quorum, and access to the peer port of the other members; ${log}`,
      exitStatus.unfinished,
    );
  }
  // The token could fetch the CA keys again after the member's removal. A wiped member uses its rejoin file instead.
  for (const file of [tokenFile, initFile]) rmSync(file, { force: true });
  if (outcome === "ready") return;
  // A first installation that fails leaves no service that would restart forever.
  if (outcome === "exited" && before.FragmentPath === "") await apply(context, uninstallSteps());
  const what = outcome === "exited" ? "the member" : "a sidecar of the running member";
  throw new CommandError(`failed to start ${what}: it has exited. Correct the cause and run the command again; ${log}`);
}

interface Secrets {
  readonly joinCommand?: string;
  readonly recovery?: Awaited<ReturnType<typeof ensureRecoveryKey>>;
}

/** Creates none once other members have joined, or if the output is not a terminal and so may be a log. */
async function createSecrets(context: CommandContext, plan: Plan): Promise<Secrets> {
  const { dir } = plan.config.member.pki!;
  await using client = await connectAsRoot(dir);
  if ((await client.cluster.list()).members.length > 1) return {};
  if ((context.io.output as Partial<NodeJS.WriteStream>).isTTY !== true) {
    context.warn(
      "No join token or recovery key was printed, because stdout is not a terminal. To add a member, pass the flags " +
        "that `sudo quorate token create` prints to `sudo quorate install` on its machine.",
    );
    const advice = "Backups lack the CAs until you run `sudo quorate cert create-recovery-key`.";
    context.warn((await describeRecoveryKey(dir)) ?? advice);
    return {};
  }
  const joinCommand = await createJoinCommand(client, plan);
  const recovery = await ensureRecoveryKey(dir);
  // The text explains why no key was created.
  if (recovery.key === undefined) context.warn(recovery.text);
  return { joinCommand, recovery };
}

/** The member keeps its own first token out of the journal. */
async function createJoinCommand(client: Client, { flags }: Plan): Promise<string> {
  const request = { ttlMs: tokenTtlMs, description: "created by quorate install", token: "" };
  const { token, joinUrls } = await client.raw.call(tokenCreate, request);
  const host = new URL(joinUrls[0]!).hostname;
  const shared = [...flags]
    .filter(([name]) => /^(backup-|max-backups|console|registry-|service-prefix)/.test(name))
    .map(([name, text]) => {
      if (name.endsWith("-addr") && text.replace(/:\d+$/, "") === host)
        return ` --${name}=${text.replace(host, "<its-address>")}`;
      return text === "true" ? ` --${name}` : ` --${name}=${shellQuote(text)}`;
    });
  return `sudo quorate install --join ${shellQuote(joinUrls.join())} --token ${token}${shared.join("")}`;
}

function summary(
  { config: { member, sidecars } }: Plan,
  hasStarted: boolean,
  joinCommand: string | undefined,
  recovery: string | undefined,
): string {
  const state = hasStarted ? "is ready" : "is already running with these settings";
  const text = ["", `The member ${member.name} ${state}, at ${member.advertiseClientUrls.join(", ")}.`];
  if (joinCommand !== undefined) {
    text.push("To add a member, run this on its machine within 24 hours:", "", `  ${joinCommand}`);
  }
  if (recovery !== undefined) text.push("", ...recovery.split("\n"));
  if (member.pki !== undefined) {
    text.push("", "On this machine, client commands authenticate as root:", "", "  sudo quorate doctor");
    if (sidecars.some(({ name }) => name === "console")) {
      text.push("  sudo quorate user add NAME --role root   # a login for the console");
    }
  }
  return lines(text);
}

export const commands: readonly Command[] = [install, uninstall];
