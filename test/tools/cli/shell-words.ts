import { splitWords } from "../../../tools/cli/client/split-words.ts";

const part = /"(?:[^"\\]|\\.)*"|'[^']*'|[^\s"']+/g;

/** Splits a command line. Unlike in `txn`, a quote may start inside a word. Double quotes have the escapes of Go. */
export const shellWords = (line: string): string[] =>
  (line.match(new RegExp(`(?:${part.source})+`, "g")) ?? []).map((word) =>
    word.replace(part, (text) => splitWords(text)[0]!),
  );
