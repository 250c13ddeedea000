// A client command. Each module in commands/ exports its commands as `commands`.
import type { CommandDescription } from "./command-description.ts";
import type { CommandContext } from "./context.ts";

export interface Command extends CommandDescription {
  /** Runs the command. run.ts turns a rejection into an error message and an exit status. */
  run(context: CommandContext): Promise<void>;
}
