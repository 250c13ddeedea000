// A small time series chart, with a text summary for screen readers.
import type { JSX, TargetedPointerEvent } from "preact";
import { texts } from "../lib/language.ts";
import { ago, duration } from "../lib/time.ts";

const text = texts({
  en: {
    now: "now",
    none: "no data",
    sentence: (title: string, last: string, least: string, most: string, age: string) =>
      `${title}: ${last} now, between ${least} and ${most} in the last ${age}`,
  },
  zh: {
    now: "现在",
    none: "暂无数据",
    sentence: (title, last, least, most, age) => `${title}：当前 ${last}，最近 ${age}内介于 ${least} 和 ${most} 之间`,
  },
});

export interface ChartProps {
  readonly title: string;
  /** Subtitle that qualifies the metric. */
  readonly hint: string;
  /** Age of each sample in milliseconds, oldest first. */
  readonly agesMs: readonly number[];
  /** One non-negative value per age, or `null` for a missing sample. */
  readonly values: readonly (number | null)[];
  format(value: number): string;
  /** Index of the hovered sample, shared between adjacent charts. */
  readonly hovered: number | undefined;
  onHover(index: number | undefined): void;
}

const [width, height] = [600, 100];
/** Minimum time span, so that the first few samples are not stretched across the chart. */
const minSpanMs = 60_000;

export function Chart({ title, hint, agesMs, values, format, hovered, onHover }: ChartProps): JSX.Element {
  const spanMs = Math.max(minSpanMs, agesMs[0] ?? 0);
  const known = values.filter((value) => value !== null);
  const top = roundUp(Math.max(...known, 0));
  const x = (index: number): number => width * (1 - agesMs[index]! / spanMs);
  const y = (value: number): number => height * (1 - value / top);
  const runs = runsOf(values.map((value, index) => (value === null ? null : [x(index), y(value)])));
  const last = values.at(-1) ?? null;
  const shown = hovered === undefined ? last : (values[hovered] ?? null);
  const label =
    known.length === 0
      ? `${title}: ${text().none}`
      : text().sentence(
          title,
          last === null ? "—" : format(last),
          format(Math.min(...known)),
          format(Math.max(...known)),
          duration(spanMs),
        );
  const point = ({ currentTarget, clientX }: TargetedPointerEvent<SVGSVGElement>): void => {
    const box = currentTarget.getBoundingClientRect();
    const ageMs = spanMs * (1 - (clientX - box.left) / box.width);
    onHover(nearest(agesMs, ageMs));
  };
  return (
    <figure class="chart">
      <figcaption>
        <span title={hint}>{title}</span>
        <strong>{shown === null ? "—" : format(shown)}</strong>
        <small>{hovered === undefined ? hint : ago(agesMs[hovered] ?? 0)}</small>
      </figcaption>
      <div class="plot">
        <span class="top" aria-hidden="true">
          {known.length > 0 && format(top)}
        </span>
        <svg
          viewBox={`0 0 ${width} ${height}`}
          preserveAspectRatio="none"
          role="img"
          aria-label={label}
          onPointerMove={point}
          onPointerLeave={() => onHover(undefined)}
        >
          <path class="grid" d={`M0 0H${width}M0 ${height / 2}H${width}M0 ${height}H${width}`} />
          <path class="area" d={runs.map(area).join("")} />
          <path class="line" d={runs.map(line).join("")} />
          <path
            class="dots"
            d={runs
              .filter(({ length }) => length === 1)
              .map(dot)
              .join("")}
          />
          {hovered !== undefined && hovered < agesMs.length && (
            <path class="pointed" d={`M${x(hovered)} 0V${height}`} />
          )}
        </svg>
      </div>
      <div class="axis" aria-hidden="true">
        <span>{ago(spanMs)}</span>
        <span>{text().now}</span>
      </div>
    </figure>
  );
}

/** Splits the series at missing samples, which are drawn as gaps. */
function runsOf(places: readonly (Place | null)[]): readonly (readonly Place[])[] {
  const runs: Place[][] = [[]];
  for (const place of places) {
    if (place === null) runs.push([]);
    else runs.at(-1)!.push(place);
  }
  return runs.filter((run) => run.length > 0);
}

type Place = readonly [x: number, y: number];

const at = ([x, y]: Place): string => `${x.toFixed(1)} ${y.toFixed(1)}`;

const line = (run: readonly Place[]): string => `M${run.map(at).join("L")}`;

/** Draws an isolated sample as a zero-length line with round caps. */
const dot = ([place]: readonly Place[]): string => `M${at(place!)}h0.01`;

const area = (run: readonly Place[]): string =>
  `M${run[0]![0].toFixed(1)} ${height}L${run.map(at).join("L")}V${height}Z`;

/** Rounds up to 1, 2 or 5 times a power of ten, so that the scale rarely changes. */
function roundUp(value: number): number {
  if (value === 0) return 1;
  const power = 10 ** Math.floor(Math.log10(value));
  return ([1, 2, 5].find((digit) => digit * power >= value) ?? 10) * power;
}

function nearest(agesMs: readonly number[], ageMs: number): number | undefined {
  let found: number | undefined;
  for (const [index, one] of agesMs.entries()) {
    if (found === undefined || Math.abs(one - ageMs) < Math.abs(agesMs[found]! - ageMs)) found = index;
  }
  return found;
}
