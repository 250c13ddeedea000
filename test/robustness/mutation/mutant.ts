/** Text of a source file, and what stands there instead when a bug is planted. */
export interface Edit {
  /** From the top of the checkout: `server/raft/raft.ts`. */
  readonly file: string;
  /** A line, part of one, or several, as in the file. It must be there exactly once. */
  readonly line: string;
  /** Plain JavaScript or TypeScript; types are not checked. */
  readonly broken: string;
}

export interface Mutant extends Edit {
  /** The room and the rule that it breaks: `raft/votes-twice-in-term`. */
  readonly name: string;
  /** What goes wrong. */
  readonly description: string;
  /** More places, for a bug that needs them. */
  readonly and?: readonly Edit[];
}

/** All places that a bug changes. */
export const editsOf = (bug: Mutant): readonly Edit[] => [bug, ...(bug.and ?? [])];
