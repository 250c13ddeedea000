/** Resource kinds that the console can explain. */
export type ExplainedKind = "lock" | "election" | "queue" | "service";

/** Findings of `quorate explain`, translated into the request's language. */
export interface Explanation {
  readonly findings: readonly {
    /** Stable identifier, such as `lock.waiting`. */
    readonly code: string;
    readonly level: "good" | "note" | "warning" | "problem";
    readonly text: string;
    /** A suggested shell command. */
    readonly advice?: string;
  }[];
}
