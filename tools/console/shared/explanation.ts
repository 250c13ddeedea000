/** Resource kinds that the console can explain. */
export type ExplainedKind = "lock" | "election" | "queue" | "shards" | "service";

/** A finding of `quorate doctor` or `quorate explain`, in the request's language. */
export interface TranslatedFinding {
  /** Stable identifier, such as `lock.waiting`. */
  readonly code: string;
  readonly level: "good" | "note" | "warning" | "problem";
  readonly text: string;
  /** A suggested shell command. */
  readonly advice?: string | undefined;
}

export interface Explanation {
  /** Set if permissions may have hidden some findings. */
  readonly isPartial?: boolean;
  readonly findings: readonly TranslatedFinding[];
}
