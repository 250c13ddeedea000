// Lists the recently removed instances of a service and why they were removed.
import type { JSX } from "preact";
import type { Departure, ServiceUpdate } from "../../../shared/services.ts";
import { texts } from "../../lib/language.ts";
import { ago, duration, now } from "../../lib/time.ts";
import { DataTable } from "../../ui/data-table.tsx";
import { Badge, Section } from "../../ui/page.tsx";
import { TruncatedText } from "../../ui/truncated-text.tsx";

const text = texts({
  en: {
    title: "Removed instances",
    caption: "Recently removed instances",
    address: "Address",
    how: "Reason",
    hows: { deregistered: "Deregistered", vanished: "Expired or deleted" },
    hints: {
      deregistered: "The instance deregistered itself during a graceful shutdown or drain.",
      vanished: "The lease expired after a crash or network partition, or the key was deleted.",
    },
    when: "Time",
    version: "Version",
    zone: "Zone",
    none: (age: string) => `No instances removed since monitoring started ${age} ago.`,
  },
  zh: {
    title: "已移除的实例",
    caption: "最近移除的实例",
    address: "地址",
    how: "原因",
    hows: { deregistered: "已注销", vanished: "已过期或被删除" },
    hints: {
      deregistered: "实例在优雅关闭或摘除流量时主动注销。",
      vanished: "进程崩溃或网络分区导致租约过期，或者键被删除。",
    },
    when: "时间",
    version: "版本",
    zone: "可用区",
    none: (age) => `自 ${age}前开始监控以来，没有实例被移除。`,
  },
});

export function Departures({ update, atMs }: { readonly update: ServiceUpdate; readonly atMs: number }): JSX.Element {
  const elapsedMs = Math.max(0, now.value - atMs);
  const t = text();
  const { departures, watchedMs } = update;
  return (
    <Section title={t.title}>
      <DataTable
        caption={t.caption}
        rows={departures}
        empty={<p class="quiet">{t.none(duration(watchedMs + elapsedMs))}</p>}
        keyOf={({ revision, id }) => `${revision}/${id}`}
        columns={[
          { title: t.address, cell: ({ address }) => <TruncatedText>{address}</TruncatedText> },
          { title: t.how, cell: ({ how }) => <How how={how} /> },
          { title: t.when, cell: ({ goneMs }) => ago(goneMs + elapsedMs) },
          { title: t.version, isMinor: true, cell: ({ version }) => version ?? "—" },
          { title: t.zone, isMinor: true, cell: ({ zone }) => zone ?? "—" },
        ]}
      />
    </Section>
  );
}

function How({ how }: Pick<Departure, "how">): JSX.Element {
  const { hows, hints } = text();
  return (
    <span title={hints[how]}>
      <Badge level={how === "vanished" ? "warning" : "note"}>{hows[how]}</Badge>
    </span>
  );
}
