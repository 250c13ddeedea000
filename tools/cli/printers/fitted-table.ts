// Draws the tables of the commands that etcdctl does not have. On a terminal they fit its width, and no text is dropped.

import stringWidth from "string-width";
import { escapeControls } from "../../../lib/text/escape-controls.ts";
import { terminalWidth } from "../terminal.ts";

/** Shorter words, such as IDs, times and addresses, are not split in a table, so that they can be copied. */
const maxUnsplitWidth = 32;
/** Text in a narrower column is hard to read. */
const minWrappedWidth = 16;
const numberForm = /^(\d[\d,.]*( ?(%|[KMGT]?i?B))?)?$/;

type Rows = readonly (readonly string[])[];

/** Pads `text` to `width` columns. */
export type Alignment = (text: string, width: number) => string;

/** Characters that combine across a space can make a line wider than its parts. */
const padding = (text: string, width: number): string => " ".repeat(Math.max(0, width - stringWidth(text)));
export const alignRight: Alignment = (text, width) => padding(text, width) + text;
const alignLeft: Alignment = (text, width) => text + padding(text, width);

const widest = (texts: readonly string[]): number => texts.reduce((max, text) => Math.max(max, stringWidth(text)), 0);
const sum = (numbers: readonly number[]): number => numbers.reduce((total, each) => total + each, 0);

/** Returns the width that each column needs without wrapping. */
export const naturalWidths = (rows: Rows): readonly number[] =>
  rows[0]!.map((_, column) => widest(rows.map((cells) => cells[column]!)));

/** Draws the borders around lines whose cells are padded to `widths`. */
export function frame(widths: readonly number[], head: Rows, body: Rows): string {
  const rule = (left: string, middle: string, right: string): string =>
    `${left}${widths.map((width) => "─".repeat(width + 2)).join(middle)}${right}\n`;
  const text = (rows: Rows): string => rows.map((cells) => `│ ${cells.join(" │ ")} │\n`).join("");
  const divider = body.length === 0 ? "" : rule("├", "┼", "┤");
  return `${rule("┌", "┬", "┐")}${text(head)}${divider}${text(body)}${rule("└", "┴", "┘")}`;
}

/** Aligns text to the left and numbers to the right. If wrapping is not enough, each row becomes a list of its cells. */
export function fittedTable(headings: readonly string[], texts: Rows, maxWidth = terminalWidth()): string {
  const titles = headings.map((heading) => heading.toUpperCase());
  const rows = texts.map((cells) => cells.map(escapeControls));
  const widths = fitWidths([titles, ...rows], maxWidth - 3 * titles.length - 1);
  if (widths === undefined) return rows.length === 0 ? "" : records(headings, rows, maxWidth);
  const aligns = titles.map((_, at) => (rows.every((cells) => numberForm.test(cells[at]!)) ? alignRight : alignLeft));
  const linesOf = (cells: readonly string[]): Rows => {
    const wrapped = cells.map((cell, at) => wrap(cell, widths[at]!));
    const length = Math.max(...wrapped.map((lines) => lines.length));
    return Array.from({ length }, (_, line) => wrapped.map((lines, at) => aligns[at]!(lines[line] ?? "", widths[at]!)));
  };
  return frame(widths, linesOf(titles), rows.flatMap(linesOf));
}

/** Narrows the widest columns first. Returns `undefined` if they cannot fit into `available`. */
function fitWidths(rows: Rows, available: number): readonly number[] | undefined {
  const natural = naturalWidths(rows);
  if (sum(natural) <= available) return natural;
  const least = natural.map((width, column) => {
    const word = widest(rows.flatMap((cells) => cells[column]!.split(" ")));
    const text = widest(rows.slice(1).map((cells) => cells[column]!));
    return Math.min(width, Math.max(Math.min(word, maxUnsplitWidth), Math.min(text, minWrappedWidth)));
  });
  for (let limit = available; limit > 0; limit--) {
    const widths = natural.map((width, column) => Math.max(least[column]!, Math.min(width, limit)));
    if (sum(widths) <= available) return widths;
  }
  return undefined;
}

function records(headings: readonly string[], rows: Rows, maxWidth: number): string {
  const indent = widest(headings) + 2;
  const fact = (cell: string, column: number): string =>
    cell === ""
      ? ""
      : wrap(cell, Math.max(2, maxWidth - indent))
          .map((line, at) => `${alignLeft(at === 0 ? `${headings[column]}:` : "", indent)}${line}\n`)
          .join("");
  return rows.map((cells) => cells.map(fact).join("")).join("\n");
}

/** Breaks `text` at spaces, and within a word that is wider than a line. */
function wrap(text: string, width: number): readonly string[] {
  if (stringWidth(text) <= width) return [text];
  const lines = [""];
  let lineWidth = 0;
  const append = (part: string, separator: string): void => {
    const partWidth = stringWidth(part);
    const gap = lines.at(-1) === "" ? "" : separator;
    const isFitting = lines.at(-1) === "" || lineWidth + gap.length + partWidth <= width;
    if (isFitting) lines[lines.length - 1] += gap + part;
    else lines.push(part);
    lineWidth = partWidth + (isFitting ? lineWidth + gap.length : 0);
  };
  for (const word of text.split(" ")) {
    const parts =
      stringWidth(word) <= width ? [word] : Array.from(new Intl.Segmenter().segment(word), (s) => s.segment);
    for (const [at, part] of parts.entries()) append(part, at === 0 ? " " : "");
  }
  return lines;
}
