// A client command. Each module in commands/ exports its commands as `commands`.
import type { CommandDescription } from "./command-description.ts";
import type { CommandContext } from "./context.ts";
import type { RecipeUse } from "./permission-advice.ts";

export interface Command extends CommandDescription {
  /** Set if the first argument names a recipe, so that a denial can name the line to declare. */
  readonly uses?: RecipeUse | undefined;
  /** Runs the command. run.ts turns a rejection into an error message and an exit status. */
  run(context: CommandContext): Promise<void>;
}
