// Line-based diff of two values.
import { diffArrays } from "diff";

export interface DiffLine {
  readonly kind: "same" | "removed" | "added";
  readonly text: string;
}

/** Bounds the diff's running time. Beyond this many edits, the changed region is shown as one replacement. */
const maxEditLength = 600;

/** Returns a minimal list of line removals and additions that turns `before` into `after`. */
export function diffLines(before: string, after: string): readonly DiffLine[] {
  const [a, b] = [before.split("\n"), after.split("\n")];
  const changes = diffArrays(a, b, { maxEditLength });
  if (changes !== undefined) {
    return changes.flatMap(({ added, removed, value }) => mark(added ? "added" : removed ? "removed" : "same", value));
  }
  const shorter = Math.min(a.length, b.length);
  let head = 0;
  while (head < shorter && a[head] === b[head]) head++;
  let tail = 0;
  while (tail < shorter - head && a.at(-1 - tail) === b.at(-1 - tail)) tail++;
  return [
    ...mark("same", a.slice(0, head)),
    ...mark("removed", a.slice(head, a.length - tail)),
    ...mark("added", b.slice(head, b.length - tail)),
    ...mark("same", a.slice(a.length - tail)),
  ];
}

const mark = (kind: DiffLine["kind"], lines: readonly string[]): DiffLine[] => lines.map((text) => ({ kind, text }));
