// The table of `features`, for the terminal and the docs.
import { median } from "../lib/statistics.ts";
import { formatCount, formatRatio, formatShort } from "../lib/text-table.ts";
import { type Results, samplesOf } from "../realistic/results.ts";
import type { Row } from "./bench.ts";

const peers = ["etcd", "Consul", "Redis"];

/** Each row is compared with its fastest peer at the large size, and with the baseline if there is one. */
export function featureTable(results: Results, rows: readonly Row[]): { header: string[]; lines: string[][] } {
  const hasBaseline = "baseline" in results.servers;
  const lines = rows.map(({ name: row, title, sizes }) => {
    const timesOf = (server: string): number[] =>
      ["usual", "large"].map((size) => median(samplesOf(results, { mode: "plain", row, server }, size)));
    const own = timesOf("Quorate");
    const ratiosTo = (server: string): string =>
      timesOf(server)
        .map((time, index) => formatRatio(time / own[index]!))
        .join(", ");
    const [peer] = peers.filter((name) => timesOf(name)[1]! > 0).sort((a, b) => timesOf(a)[1]! - timesOf(b)[1]!);
    return [
      title,
      sizes.map(formatCount).join(" / "),
      own.map(formatShort).join(" / "),
      formatRatio(own[1]! / own[0]!),
      ...(peer === undefined ? ["", ""] : [`${peer} ${timesOf(peer).map(formatShort).join(" / ")}`, ratiosTo(peer)]),
      ...(hasBaseline ? [ratiosTo("baseline")] : []),
    ];
  });
  const header = ["Milliseconds", "N", "Quorate", "Growth", "Alternative", "Ratios"];
  return { header: hasBaseline ? [...header, "vs baseline"] : header, lines };
}
