// Lists the recently removed instances of a service and why they were removed.
import type { JSX } from "preact";
import type { Departure, ServiceUpdate } from "../../../shared/services.ts";
import { texts } from "../../lib/language.ts";
import { ago, now } from "../../lib/time.ts";
import { DataTable } from "../../ui/data-table.tsx";
import { PartialNotice } from "../../ui/notice.tsx";
import { Badge, Section } from "../../ui/page.tsx";
import { TruncatedText } from "../../ui/truncated-text.tsx";

const text = texts({
  en: {
    title: "Removed instances",
    caption: "Recently removed instances",
    address: "Address",
    how: "Reason",
    hows: {
      deregistered: "Deregistered or drained",
      vanished: "Expired or deleted",
      replaced: "Replaced without a shutdown",
      unknown: "Unknown",
    },
    hints: {
      deregistered:
        "The instance was marked as leaving, by its own shutdown or by a drain, before its key was removed.",
      replaced: "Another process took its place while it was still registered, as after a crash and a quick restart.",
      unknown: "The instance received no traffic, so a crash looks the same as a shutdown.",
      vanished: "The lease expired after a crash or network partition, or the key was deleted.",
    },
    earlier: "Only the latest removals are shown.",
    when: "Time",
    version: "Version",
    zone: "Zone",
    none: "No instances removed in the last 10,000 revisions, as far as they are not compacted.",
    atRevision: (revision: string) => `at revision ${revision}`,
  },
  zh: {
    title: "已移除的实例",
    caption: "最近移除的实例",
    address: "地址",
    how: "原因",
    hows: {
      deregistered: "已注销或已摘除",
      vanished: "已过期或被删除",
      replaced: "未正常关闭即被替换",
      unknown: "未知",
    },
    hints: {
      deregistered: "键被移除之前，实例已因自身关闭或被摘除而标记为正在退出。",
      replaced: "它仍处于注册状态时就被另一个进程取代，例如崩溃后迅速重启。",
      unknown: "该实例未接收流量，因此无法区分崩溃和正常关闭。",
      vanished: "进程崩溃或网络分区导致租约过期，或者键被删除。",
    },
    earlier: "仅显示最近的移除记录。",
    when: "时间",
    version: "版本",
    zone: "可用区",
    none: "在最近 10,000 个修订版本中（已压缩的除外），没有实例被移除。",
    atRevision: (revision) => `修订版本 ${revision}`,
  },
});

export function Departures({ update, atMs }: { readonly update: ServiceUpdate; readonly atMs: number }): JSX.Element {
  const elapsedMs = Math.max(0, now.value - atMs);
  const t = text();
  const { departures } = update;
  return (
    <Section title={t.title}>
      <DataTable
        caption={t.caption}
        rows={departures}
        empty={<p class="quiet">{t.none}</p>}
        keyOf={(departure) => String(departures.indexOf(departure))}
        columns={[
          { title: t.address, cell: ({ address }) => <TruncatedText>{address}</TruncatedText> },
          { title: t.how, cell: ({ how }) => <How how={how} /> },
          {
            title: t.when,
            cell: ({ goneMs, revision }) => (goneMs === undefined ? t.atRevision(revision) : ago(goneMs + elapsedMs)),
          },
          { title: t.version, isMinor: true, cell: ({ version }) => version ?? "—" },
          { title: t.zone, isMinor: true, cell: ({ zone }) => zone ?? "—" },
        ]}
      />
      {update.hasEarlierDepartures && <PartialNotice>{t.earlier}</PartialNotice>}
    </Section>
  );
}

function How({ how }: Pick<Departure, "how">): JSX.Element {
  const { hows, hints } = text();
  return (
    <span title={hints[how]}>
      <Badge level={how === "vanished" || how === "replaced" ? "warning" : "note"}>{hows[how]}</Badge>
    </span>
  );
}
