// Renders docs/reference/metrics.md from the metric declarations.
import {
  descriptions,
  discoveryDescriptions,
  proxyDescriptions,
} from "../../server/lib/metrics/metric-descriptions.ts";

interface Description {
  readonly kind: string;
  readonly labels?: readonly string[];
  readonly help: string;
}

function table(descriptions: { readonly [name: string]: Description }): string {
  const rows = Object.keys(descriptions)
    .sort()
    .map((name) => {
      const { kind, labels = [], help } = descriptions[name]!;
      return `| \`${name}\` | ${kind} | ${labels.map((label) => `\`${label}\``).join(", ")} | ${help} |`;
    });
  return ["| Name | Type | Labels | Description |", "|---|---|---|---|", ...rows].join("\n");
}

/** Returns the page as Markdown. */
export function render(): string {
  return `# Metrics

<!-- Generated from server/lib/metrics/metric-descriptions.ts. Do not edit. -->

Metrics are served in the Prometheus text format at \`/metrics\`. Metrics that have an equivalent in etcd use etcd's name.
Each process also exports prom-client's default \`process_*\` and \`nodejs_*\` metrics. They vary by platform and Node.js
version and are not listed here.

## Member

${table(descriptions)}

## gRPC proxy

The proxy serves these metrics at \`/proxy/metrics\`, and a member's at \`/metrics\`.

${table(proxyDescriptions)}

## Discovery server

${table(discoveryDescriptions)}
`;
}
