// The options that the coordination recipes share.
import type { SessionInit } from "./session/session-source.ts";

/** The options of every recipe that attaches keys to a session. */
export interface RecipeOptions {
  /** The session of the recipe's ephemeral keys, or options for it. Default: the client's default session. */
  readonly session?: SessionInit | undefined;
}
