// The chart of docs/benchmarks.md: each row's ratio to etcd, as a bar on a logarithmic axis.
import { ratioOf } from "./report.ts";
import { modes, modeTitles, type Results } from "./results.ts";
import { rows } from "./rows.ts";

const width = 860;
const plot = { left: 300, right: 820, top: 56 };
const rowHeight = 28;
const barHeight = 10;
const labelWidth = 36;
const ticks = [0.1, 0.2, 0.5, 1, 2, 5, 10, 20, 50];
const colors = { plain: "#1f6feb", secure: "#d98c1f" };

/** Ratios beyond the axis are drawn at its end. Their labels show the true value. */
function xOf(ratio: number): number {
  const share = Math.log(ratio / ticks[0]!) / Math.log(ticks.at(-1)! / ticks[0]!);
  return Math.round(plot.left + Math.min(1, Math.max(0, share)) * (plot.right - plot.left));
}

const text = (x: number, y: number, content: string, attributes = ""): string =>
  `<text x="${x}" y="${y}"${attributes}>${content}</text>`;
const box = (x: number, y: number, boxWidth: number, height: number, fill: string): string =>
  `<rect x="${x}" y="${y}" width="${boxWidth}" height="${height}" fill="${fill}"/>`;

export function renderChart(results: Results): string {
  const bottom = plot.top + rows.length * rowHeight;
  const height = bottom + 28;
  const title = "Quorate relative to etcd; above 1, Quorate is better";
  // An opaque background keeps the text readable on dark pages.
  const shapes = [
    `<title>${title}</title>`,
    box(0, 0, width, height, "#fff"),
    text(12, 22, title, ' font-weight="bold"'),
  ];
  const legend = [
    ...modes.map((mode) => [modeTitles[mode], colors[mode], 10] as const),
    ["target", "#000", 2] as const,
  ];
  for (const [i, [label, color, size]] of legend.entries())
    shapes.push(box(plot.left + i * 130, 35, size, 10, color), text(plot.left + i * 130 + 16, 44, label));
  for (const tick of ticks) {
    shapes.push(box(xOf(tick), plot.top, 1, bottom - plot.top, tick === 1 ? "#555" : "#e3e3e3"));
    shapes.push(text(xOf(tick), bottom + 16, `${tick}x`, ' text-anchor="middle"'));
  }
  for (const [i, { name, title: label, target }] of rows.entries()) {
    const top = plot.top + i * rowHeight + 3;
    shapes.push(text(plot.left - 10, top + 15, label, ' text-anchor="end"'));
    const targetX = target === undefined ? undefined : xOf(target.minRatio);
    for (const [j, mode] of modes.entries()) {
      const ratio = ratioOf(results, mode, name, "etcd");
      if (Number.isNaN(ratio)) continue;
      const [from, to] = [Math.min(xOf(1), xOf(ratio)), Math.max(xOf(1), xOf(ratio))];
      const y = top + j * (barHeight + 1);
      shapes.push(box(from, y, Math.max(1, to - from), barHeight, colors[mode]));
      const labelX = targetX !== undefined && targetX > to && targetX < to + labelWidth ? targetX : to;
      shapes.push(text(labelX + 5, y + 9, ratio.toFixed(2), ' font-size="10"'));
    }
    if (targetX !== undefined) shapes.push(box(targetX - 1, top - 1, 2, 2 * barHeight + 3, "#000"));
  }
  const attributes = `viewBox="0 0 ${width} ${height}" role="img" font-family="sans-serif" font-size="12"`;
  return `<svg xmlns="http://www.w3.org/2000/svg" ${attributes}>\n${shapes.join("\n")}\n</svg>\n`;
}
