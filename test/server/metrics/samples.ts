// Reads values from the Prometheus text format.

export interface Sample {
  readonly name: string;
  readonly labels: { readonly [label: string]: string };
  readonly value: number;
}

function parseSeries(text: string): Omit<Sample, "value"> {
  const pairs = [...text.matchAll(/(\w+)="((?:[^"\\]|\\.)*)"/g)].map(([, label, value]) => [label, value]);
  return { name: text.split("{", 1)[0]!, labels: Object.fromEntries(pairs) };
}

export async function scrape(url: string): Promise<Sample[]> {
  const response = await fetch(url);
  if (!response.ok) throw new Error(`failed to scrape ${url}: status ${response.status}`);
  return [...(await response.text()).matchAll(/^([^#\s].*) (\S+)$/gm)].map(([, series, value]) => ({
    ...parseSeries(series!),
    value: Number(value),
  }));
}

/** Sums the series that match a selector such as `name{label="value"}`. Returns 0 if there are none. */
export function sum(samples: readonly Sample[], selector: string): number {
  const { name, labels } = parseSeries(selector);
  return samples
    .filter(
      (sample) => sample.name === name && Object.entries(labels).every(([key, value]) => sample.labels[key] === value),
    )
    .reduce((total, { value }) => total + value, 0);
}

/** The metric that a selector refers to, without a histogram's suffix. */
export const metricOf = (selector: string): string => parseSeries(selector).name.replace(/_(bucket|sum|count)$/, "");
