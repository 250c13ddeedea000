// `explain lock|election|queue|service|lease|key`: who holds it, who waits, what was before, and what to type.
import { ClientError } from "../../../sdk/index.ts";
import { explain, type Kind } from "../../diagnostics/index.ts";
import type { CommandModule } from "../client/command.ts";
import { badArguments, CommandError, exitStatus, SilentExit } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { adviceWithFlags, printFindings, withFlags } from "../client/diagnosis-output.ts";

/** A cluster that does not answer is explained by another command. */
function sendToDoctor(context: CommandContext, error: unknown): never {
  const isSilent = error instanceof ClientError && ["UNAVAILABLE", "DEADLINE_EXCEEDED"].includes(error.code);
  if (!isSilent) throw error;
  const doctor = adviceWithFlags(context, "quorate doctor");
  throw new CommandError(`${error.message}: type ${doctor} to see why`, exitStatus.badConnection, {
    cause: error,
  });
}

const explains = (kind: Kind): CommandModule => ({
  async run(context) {
    const [name] = context.args;
    if (name === undefined || name === "")
      throw badArguments(`explain ${kind} takes a name: type quorate explain ${kind} NAME`);
    context.expectAtMost(1, `explain ${kind} takes one name`);
    const user = context.flags.text("user").split(":")[0];
    const found = await context
      .client()
      .then((client) => explain(client, kind, name, user === "" ? {} : { user }))
      .catch((error: unknown) => sendToDoctor(context, error));
    const findings = withFlags(context, found.findings);
    await printFindings(context, findings, { kind: "explanation", explanation: { ...found, findings } });
    if (!found.isThere) throw new SilentExit(1);
  },
});

export const lock = explains("lock");
export const election = explains("election");
export const queue = explains("queue");
export const service = explains("service");
export const lease = explains("lease");
export const key = explains("key");
