// The state of each running instance, with failures first.
import type { JSX } from "preact";
import type { ConfigInstanceRow } from "../../../shared/configs.ts";
import { texts } from "../../lib/language.ts";
import { count } from "../../lib/number.ts";
import { DataTable } from "../../ui/data-table.tsx";
import { PartialNotice } from "../../ui/notice.tsx";
import { Badge, Section } from "../../ui/page.tsx";
import { TruncatedText } from "../../ui/truncated-text.tsx";

const text = texts({
  en: {
    title: "Instances",
    caption: "State of each instance",
    none: "No running instance reports on this configuration.",
    instance: "Instance",
    canary: "Canary",
    labels: "Labels",
    version: "Version",
    state: "State",
    states: { rejected: "Rejected", unhealthy: "Unhealthy", pending: "Pending", baking: "Baking", applied: "Applied" },
    more: (n: string) => `${n} more instances are not shown.`,
  },
  zh: {
    title: "实例",
    caption: "各实例的状态",
    none: "没有运行中的实例上报此配置。",
    instance: "实例",
    canary: "灰度",
    labels: "标签",
    version: "版本",
    state: "状态",
    states: { rejected: "已拒绝", unhealthy: "不健康", pending: "等待中", baking: "观察中", applied: "已生效" },
    more: (n) => `另有 ${n} 个实例未显示。`,
  },
});

const levels = {
  rejected: "problem",
  unhealthy: "problem",
  pending: "warning",
  baking: "note",
  applied: "good",
} as const;
const states = Object.keys(levels) as readonly ConfigInstanceRow["state"][];
const maxRows = 100;

export function Instances({ instances }: { readonly instances: readonly ConfigInstanceRow[] }): JSX.Element {
  const t = text();
  const rows = [...instances]
    .sort((a, b) => states.indexOf(a.state) - states.indexOf(b.state) || +b.isCanary - +a.isCanary)
    .slice(0, maxRows)
    // Processes can share an ID.
    .map((instance, index) => ({ ...instance, index }));
  const totals = states.map((state) => {
    const total = instances.filter((instance) => instance.state === state).length;
    return total > 0 && <Badge key={state} level={levels[state]}>{`${t.states[state]} ${count(total)}`}</Badge>;
  });
  return (
    <Section title={t.title} actions={<div class="shares">{totals}</div>}>
      <DataTable
        caption={t.caption}
        rows={rows}
        empty={<p class="quiet">{t.none}</p>}
        keyOf={({ index }) => String(index)}
        columns={[
          {
            title: t.instance,
            cell: ({ id, isCanary }) => (
              <>
                <TruncatedText>{id}</TruncatedText> {isCanary && <Badge level="warning">{t.canary}</Badge>}
              </>
            ),
          },
          {
            title: t.labels,
            isMinor: true,
            cell: ({ labels }) => <TruncatedText>{labelText(labels)}</TruncatedText>,
          },
          { title: t.version, cell: ({ version }) => version || "—" },
          {
            title: t.state,
            cell: ({ state, reason }) => (
              <>
                <Badge level={levels[state]}>{t.states[state]}</Badge>
                {reason !== undefined && <span class="sub reason">{reason}</span>}
              </>
            ),
          },
        ]}
      />
      {instances.length > maxRows && <PartialNotice>{t.more(count(instances.length - maxRows))}</PartialNotice>}
    </Section>
  );
}

const labelText = (labels: ConfigInstanceRow["labels"]): string =>
  Object.entries(labels)
    .map((label) => label.join("="))
    .join(", ");
