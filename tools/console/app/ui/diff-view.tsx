import type { JSX } from "preact";
import { useMemo } from "preact/hooks";
import { type DiffLine, diffLines } from "../lib/diff.ts";
import { formatJson, parseJson } from "../lib/json-tree.ts";
import { texts } from "../lib/language.ts";
import { count } from "../lib/number.ts";

const text = texts({
  en: {
    same: "No differences.",
    skipped: (lines: number) => `${count(lines)} unchanged lines`,
    removed: "removed: ",
    added: "added: ",
    more: (lines: number) => `${count(lines)} more lines not shown`,
  },
  zh: {
    same: "没有差异。",
    skipped: (lines: number) => `${count(lines)} 行未变更`,
    removed: "删除：",
    added: "新增：",
    more: (lines: number) => `另有 ${count(lines)} 行未显示`,
  },
});

export interface DiffViewProps {
  readonly label: string;
  readonly before: string;
  readonly after: string;
}

const around = 3;
const maxLines = 2_000;
const maxLine = 400;

type Part = DiffLine | { readonly kind: "skipped"; readonly lines: number };

/** A unified diff with context lines. JSON is pretty-printed first, so that it is compared entry by entry. */
export function DiffView({ label, before, after }: DiffViewProps): JSX.Element {
  const parts = useMemo(() => withoutEqual(diffLines(...comparable(before, after))), [before, after]);
  if (before === after) return <p class="quiet">{text().same}</p>;
  const left = parts.length - maxLines;
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: the region must be scrollable by keyboard
    <section class="diff" aria-label={label} tabIndex={0}>
      {parts.slice(0, maxLines).map((part, index) => (
        <Line key={index} part={part} other={otherOf(parts, index)} />
      ))}
      {left > 0 && <p class="skipped">{text().more(left)}</p>}
    </section>
  );
}

function Line({ part, other }: { readonly part: Part; readonly other: string | undefined }): JSX.Element {
  if (part.kind === "skipped") return <p class="skipped">{text().skipped(part.lines)}</p>;
  const shown = excerpt(part.text, other);
  if (part.kind === "same") return <p>{`  ${shown}`}</p>;
  const isRemoved = part.kind === "removed";
  const Tag = isRemoved ? "del" : "ins";
  return (
    <p>
      <Tag>
        <span class="hidden">{isRemoved ? text().removed : text().added}</span>
        {`${isRemoved ? "−" : "+"} ${shown}`}
      </Tag>
    </p>
  );
}

/** Returns the counterpart of a line that was replaced by another. */
function otherOf(parts: readonly Part[], index: number): string | undefined {
  const part = parts[index]!;
  const other = part.kind === "removed" ? parts[index + 1] : part.kind === "added" ? parts[index - 1] : undefined;
  return other === undefined || other.kind === "skipped" || other.kind === "same" ? undefined : other.text;
}

/** Truncates a long line to the region around its first difference from `other`. */
function excerpt(line: string, other: string | undefined): string {
  if (line.length <= maxLine) return line;
  let differs = 0;
  if (other !== undefined) while (differs < line.length && line[differs] === other[differs]) differs++;
  const start = Math.max(0, differs - 60);
  return `${start > 0 ? "…" : ""}${line.slice(start, start + maxLine)}${start + maxLine < line.length ? "…" : ""}`;
}

function withoutEqual(lines: readonly DiffLine[]): readonly Part[] {
  const parts: Part[] = [];
  for (let start = 0; start < lines.length;) {
    let end = start;
    while (end < lines.length && lines[end]!.kind === "same") end++;
    if (end === start) {
      parts.push(lines[start++]!);
      continue;
    }
    const before = start === 0 ? 0 : around;
    const behind = end === lines.length ? 0 : around;
    const skipped = end - start - before - behind;
    if (skipped > 1) {
      parts.push(...lines.slice(start, start + before), { kind: "skipped", lines: skipped });
      parts.push(...lines.slice(end - behind, end));
    } else parts.push(...lines.slice(start, end));
    start = end;
  }
  return parts;
}

/** Pretty-prints both values if both are JSON; otherwise returns them unchanged. */
function comparable(before: string, after: string): readonly [string, string] {
  const nodes = [before, after].map((text) => (/^\s*[[{]/.test(text) ? parseJson(text) : undefined));
  if (nodes[0] === undefined || nodes[1] === undefined) return [before, after];
  const [first, second] = [formatJson(nodes[0]), formatJson(nodes[1])];
  // If only whitespace differs, diff the original text.
  return first === second ? [before, after] : [first, second];
}
