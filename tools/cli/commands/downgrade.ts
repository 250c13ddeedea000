// `downgrade validate|enable|cancel`.
import { rpcMethods } from "../../../sdk/for-recipes.ts";
import type { Command } from "../client/command.ts";
import { badArguments } from "../client/command-error.ts";

const actions = { validate: 0, enable: 1, cancel: 2 } as const;

function command(name: keyof typeof actions, summary: string): Command {
  return {
    name: `downgrade ${name}`,
    usage: name === "cancel" ? "" : "<version>",
    summary,
    async run(context) {
      const [version, ...more] = context.args;
      if (name === "cancel") context.expectAtMost(0, "downgrade cancel takes no arguments");
      else if (version === undefined) throw badArguments("TARGET_VERSION not provided");
      else if (more.length > 0) throw badArguments("too many arguments");
      else if (version === "") throw badArguments("target version not provided");
      const request = { action: actions[name], version: version ?? "" };
      const method = rpcMethods.maintenance.downgrade;
      const response = await context.call(method, request);
      const text = `Downgrade ${name} success, cluster version ${response.version}\n`;
      await context.print({ kind: "downgrade", response, text });
    },
  };
}

export const commands: readonly Command[] = [
  command("validate", "Checks whether the cluster can be downgraded to a version"),
  command("enable", "Starts a downgrade of the cluster to a version"),
  command("cancel", "Cancels a downgrade in progress"),
];
