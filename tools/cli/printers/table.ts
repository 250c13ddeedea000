// `-w table`. etcdctl's commands keep its layout at any width, with centered headings and right-aligned cells.

import stringWidth from "string-width";
import { escapeControls } from "../../../lib/text/escape-controls.ts";
import { goDuration } from "../../../lib/text/go-text.ts";
import { type Alignment, alignRight, fittedTable, frame, naturalWidths } from "./fitted-table.ts";
import type { Views } from "./printable.ts";
import { memberCells, snapshotCells, statusCells } from "./simple.ts";

export const tableViews: Views = {
  "member-list": ({ response }) =>
    drawTable(["ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner"], response.members.map(memberCells)),
  "endpoint-status": ({ list }) =>
    drawTable(
      [
        "Endpoint",
        "ID",
        "Version",
        "DB Size",
        "Is Leader",
        "Is Learner",
        "Raft Term",
        "Raft Index",
        "Raft Applied Index",
        "Errors",
      ],
      list.map(statusCells),
    ),
  "endpoint-health": ({ list }) =>
    drawTable(
      ["Endpoint", "Health", "Took", "Error"],
      list.map(({ endpoint, isHealthy, tookNanoseconds, error }) => [
        endpoint,
        String(isHealthy),
        goDuration(tookNanoseconds),
        error,
      ]),
    ),
  "endpoint-hash": ({ list }) =>
    drawTable(
      ["Endpoint", "Hash"],
      list.map(({ endpoint, hash }) => [endpoint, String(hash.hash)]),
    ),
  "service-list": ({ services }) =>
    fittedTable(
      ["Service", "Instances", "Unhealthy", "Drained", "Last Change"],
      services.map(({ name, instances, unhealthy, drained, revision }) => [
        name,
        ...[instances, unhealthy, drained].map(String),
        `revision ${revision}`,
      ]),
    ),
  "service-show": ({ instances }) =>
    fittedTable(
      ["Address", "Zone", "Weight", "State", "Reason", "Since", "Expires In", "Metadata"],
      instances.map(({ address, id, kind, zone, weight, state, reason, registeredAt, remainingMs, metadata }) => [
        kind === "persistent" && id !== address ? `${address} (${id})` : address,
        zone ?? "",
        String(weight),
        kind === "persistent" || kind === "go-zero" ? `${state} (${kind})` : state,
        // The reason is the output of a check, and often has line breaks.
        reason?.replace(/\p{Cc}+/gu, " ") ?? "",
        registeredAt?.toISOString().replace(/\.\d+/, "") ?? "",
        remainingMs === undefined ? "never" : goDuration(remainingMs * 1e6),
        metadata === undefined ? "" : JSON.stringify(metadata),
      ]),
    ),
  "snapshot-status": (status) =>
    drawTable(["Hash", "Revision", "Total Keys", "Total Size", "Version"], [snapshotCells(status)]),
  "file-hash": ({ hash, revision, compactRevision }) =>
    drawTable(["Hash", "Hash Revision", "Compact Revision"], [[hash, revision, compactRevision].map(String)]),
};

function drawTable(headings: readonly string[], texts: readonly (readonly string[])[]): string {
  const rows = texts.map((cells) => cells.map(escapeControls));
  const titles = headings.map((heading) => heading.toUpperCase());
  const widths = naturalWidths([titles, ...rows]);
  const line = (cells: readonly string[], align: Alignment): readonly string[] =>
    cells.map((cell, column) => align(cell, widths[column]!));
  return frame(
    widths,
    [line(titles, alignCenter)],
    rows.map((cells) => line(cells, alignRight)),
  );
}

function alignCenter(text: string, width: number): string {
  const padding = width - stringWidth(text);
  const left = Math.floor(padding / 2);
  return " ".repeat(left) + text + " ".repeat(padding - left);
}
