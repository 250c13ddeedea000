// The output of `queue list`, `queue show` and `queue items`.

import { escapeControlsInLines } from "../../../lib/text/escape-controls.ts";
import type { ItemRow, QueueRow } from "../../console/shared/queues.ts";
import { lines, shortTime, table } from "./report.ts";

const maxPreviewLength = 80;

const factsText = (facts: readonly (readonly [string, string | number | undefined])[]): string =>
  lines(facts.flatMap(([label, text]) => (text === undefined ? [] : [`${`${label}:`.padEnd(10)}${text}`])));

export const queueTable = (queues: readonly QueueRow[]): string =>
  queues.length === 0
    ? "No queues.\n"
    : table(
        ["Queue", "Ready", "Delayed", "Running", "Dead", "Paused By"],
        queues.map((row) => [row.name, row.ready, row.delayed, row.claimed, row.deadLetters, row.pause?.by ?? ""]),
      );

export const queueText = ({ name, ready, delayed, claimed, deadLetters, pause }: QueueRow): string =>
  factsText([
    ["Queue", name],
    [
      "Paused",
      pause &&
        `by ${pause.by}${pause.at ? ` at ${shortTime(pause.at)}` : ""}${pause.reason ? `: ${pause.reason}` : ""}`,
    ],
    ["Ready", ready],
    ["Delayed", delayed],
    ["Running", claimed],
    ["Dead", deadLetters],
  ]);

const preview = (text: string): string =>
  text.length > maxPreviewLength ? `${text.slice(0, maxPreviewLength - 1).toWellFormed()}…` : text;

function timeText({ state, dueAt, since }: ItemRow): string {
  return shortTime(state === "delayed" ? `due ${dueAt}` : (dueAt ?? since ?? ""));
}

/** @param isShortened Whether long errors and payloads are truncated. */
export function itemTable(items: readonly ItemRow[], isShortened: boolean): string {
  if (items.length === 0) return "No items.\n";
  const shorten = (text: string): string => (isShortened ? preview(text) : text);
  return table(
    ["ID", "State", "Since", "Failures", "Error", "Payload"],
    items.map((item) => [
      item.id,
      item.state,
      timeText(item),
      item.failures,
      shorten(item.reason ?? ""),
      shorten(item.encoding === "base64" ? `base64:${item.value}` : item.value),
    ]),
  );
}

export function itemText(item: ItemRow): string {
  const { state, since, dueAt, worker, encoding } = item;
  const holder = worker === undefined ? "its session has expired" : `${worker.host} (pid ${worker.pid})`;
  const head = factsText([
    ["Item", item.id],
    ["State", state],
    ["Since", since && shortTime(since)],
    ["Due", dueAt && shortTime(dueAt)],
    ["Consumer", state === "running" ? holder : undefined],
    ["Priority", item.priority],
    ["Failures", item.failures],
    ["Error", item.reason],
    ["Payload", `${item.sizeBytes} bytes${encoding === "base64" ? ", in base64" : ""}`],
  ]);
  return `${head}${escapeControlsInLines(item.value)}\n`;
}
