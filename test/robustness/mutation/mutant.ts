/** A text replacement in a source file. */
export interface Edit {
  /** Relative to the repository root: `server/core/raft/raft.ts`. */
  readonly file: string;
  /** The text to replace. It may span lines and must occur exactly once. */
  readonly line: string;
  /** The replacement. It is not type-checked. */
  readonly broken: string;
}

export interface Mutant extends Edit {
  /** The module and the violated rule: `raft/votes-twice-in-term`. */
  readonly name: string;
  /** One sentence that describes the bug. */
  readonly description: string;
  /** Additional edits. */
  readonly and?: readonly Edit[];
}

export const editsOf = (mutant: Mutant): readonly Edit[] => [mutant, ...(mutant.and ?? [])];
