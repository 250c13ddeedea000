// The options that the coordination recipes share.
import type { SessionInit } from "./session/session-source.ts";

/** The options of every recipe that attaches keys to a session. */
export interface RecipeOptions {
  /** The session that the recipe's keys are attached to, or options for it. Default: the client's default session. */
  readonly session?: SessionInit | undefined;
}
