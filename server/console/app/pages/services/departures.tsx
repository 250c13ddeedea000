// Who has left a service, and how.
import type { JSX } from "preact";
import type { Departure, ServiceNews } from "../../../shared/services.ts";
import { texts } from "../../lib/language.ts";
import { duration, now } from "../../lib/time.ts";
import { DataTable } from "../../ui/data-table.tsx";
import { Badge, Section } from "../../ui/page.tsx";
import { Word } from "../../ui/truncated-text.tsx";

const text = texts({
  en: {
    title: "Who has left",
    caption: "Instances that are gone",
    address: "Address",
    how: "How",
    hows: { farewell: "Said farewell", vanished: "Vanished" },
    hints: {
      farewell: "It took itself off the list, as an orderly end or a drain does.",
      vanished: "Its lease ran out because its process died or was cut off, or somebody deleted its key.",
    },
    when: "When",
    ago: (age: string) => `${age} ago`,
    atRevision: (revision: string) => `at revision ${revision}`,
    version: "Version",
    zone: "Zone",
    none: (age: string) => `Nobody has left since the console began to look, ${age} ago.`,
  },
  zh: {
    title: "已离开的实例",
    caption: "已不在列表中的实例",
    address: "地址",
    how: "方式",
    hows: { farewell: "正常退出", vanished: "突然消失" },
    hints: {
      farewell: "实例主动将自己移出列表，例如正常停止或摘除流量时。",
      vanished: "进程终止或失去连接导致租约到期，或者有人删除了它的键。",
    },
    when: "时间",
    ago: (age) => `${age}前`,
    atRevision: (revision) => `修订版本 ${revision}`,
    version: "版本",
    zone: "可用区",
    none: (age) => `自控制台开始观察（${age}前）以来，没有实例离开。`,
  },
});

export function Departures({ news, atMs }: { readonly news: ServiceNews; readonly atMs: number }): JSX.Element {
  const passedMs = Math.max(0, now.value - atMs);
  const t = text();
  const { departures, watchedMs } = news;
  return (
    <Section title={t.title}>
      {departures.length === 0 ? (
        <p class="quiet">{t.none(duration(watchedMs + passedMs))}</p>
      ) : (
        <DataTable
          caption={t.caption}
          rows={departures}
          keyOf={({ revision, id }) => `${revision}/${id}`}
          columns={[
            { title: t.address, cell: ({ address }) => <Word>{address}</Word> },
            { title: t.how, cell: ({ how }) => <How how={how} /> },
            {
              title: t.when,
              cell: ({ goneMs, revision }) =>
                goneMs === undefined ? t.atRevision(revision) : t.ago(duration(goneMs + passedMs)),
            },
            { title: t.version, isMinor: true, cell: ({ version }) => version ?? "—" },
            { title: t.zone, isMinor: true, cell: ({ zone }) => zone ?? "—" },
          ]}
        />
      )}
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
