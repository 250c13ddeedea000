// `explain lock|election|queue|shards|service|lease`: describes the state and recent history of an object.
import { hasCode } from "../../diagnostics/client-errors.ts";
import { explain, type Kind } from "../../diagnostics/index.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError, exitStatus, SilentExit } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { adviceWithFlags, printFindings, withFlags } from "../client/diagnosis-output.ts";
import { permissionAdvice, type RecipeUse } from "../client/permission-advice.ts";
import { flag } from "../flag.ts";

/** Rethrows `error`, suggesting `quorate doctor` if the cluster is unreachable. */
function suggestDoctor(context: CommandContext, error: unknown): never {
  if (!hasCode(error, "UNAVAILABLE", "TIMEOUT")) throw error;
  const doctor = adviceWithFlags(context, "quorate doctor");
  throw new CommandError(`${error.message}; run ${doctor} to diagnose the cluster`, exitStatus.badConnection, {
    cause: error,
  });
}

/** A lease has no name that an application could declare. */
const uses: { readonly [kind in Kind]?: RecipeUse } = {
  lock: { declaredIn: ["locks"], isReadOnly: true },
  election: { declaredIn: ["elections"], isReadOnly: true },
  queue: { declaredIn: ["queues"], isReadOnly: true },
  shards: { declaredIn: ["calls-shards"], isReadOnly: true },
  service: { declaredIn: ["calls"], isReadOnly: true },
};

const explainCommand = (kind: Kind, summary: string): Command => ({
  name: `explain ${kind}`,
  uses: uses[kind],
  usage: kind === "lease" ? "<id>" : "<name>",
  summary,
  isExperimental: true,
  details: `Prints text on a terminal and JSON otherwise. Exits with status 1 if the ${kind} does not exist.`,
  async run(context) {
    const [name] = context.args;
    if (name === undefined || name === "")
      throw badArguments(`explain ${kind} requires a name: run quorate explain ${kind} NAME`);
    context.expectAtMost(1, `explain ${kind} takes one name`);
    const user = context.flags.string("user").split(":")[0];
    const shard = kind === "shards" ? context.flags.string("shard") : "";
    const found = await context
      .client()
      .then((client) => explain(client, kind, name, { user: user || undefined, shard: shard || undefined }))
      .catch((error: unknown) => suggestDoctor(context, error));
    const findings = withFlags(context, found.findings);
    await printFindings(context, findings, { kind: "explanation", explanation: { ...found, findings } });
    const declaration = findings.some(({ code }) => code === "name.denied") && permissionAdvice(uses[kind], [name]);
    if (declaration) context.warn(declaration);
    if (!found.isThere) throw new SilentExit(1);
  },
});

export const commands: readonly Command[] = [
  explainCommand("lock", "Shows the holder, waiters and previous holders of a lock"),
  explainCommand("election", "Shows the leader, candidates and previous leaders of an election"),
  explainCommand("queue", "Shows the items, workers and failures of a queue"),
  {
    ...explainCommand(
      "shards",
      "Shows the members of a set of shards, and the shards that are unowned, stuck or failing",
    ),
    flags: [flag.string("shard", "ID of a shard whose owner to show")],
  },
  explainCommand("service", "Shows why instances of a service get no traffic, and which have deregistered or expired"),
  explainCommand("lease", "Shows the remaining TTL and attached keys of a lease"),
];
