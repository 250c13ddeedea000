// Lists the instances drained through this console, each with a Resume button.
import type { JSX } from "preact";
import type { Drained, ServiceNews } from "../../../shared/services.ts";
import { session } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { duration, now } from "../../lib/time.ts";
import { type Column, DataTable } from "../../ui/data-table.tsx";
import { Section } from "../../ui/page.tsx";
import { Word } from "../../ui/truncated-text.tsx";
import { PutBackButton } from "./put-back-button.tsx";

const text = texts({
  en: {
    title: "Drained instances",
    caption: "Instances that can be resumed",
    address: "Address",
    when: "When",
    ago: (age: string) => `${age} ago`,
    action: "Action",
  },
  zh: {
    title: "已摘除的实例",
    caption: "可以恢复的实例",
    address: "地址",
    when: "时间",
    ago: (age) => `${age}前`,
    action: "操作",
  },
});

export interface DrainedInstancesProps {
  readonly service: string;
  readonly news: ServiceNews;
  readonly atMs: number;
}

export function DrainedInstances({ service, news, atMs }: DrainedInstancesProps): JSX.Element {
  const passedMs = Math.max(0, now.value - atMs);
  const t = text();
  const action: Column<Drained> = {
    title: t.action,
    isTitleHidden: true,
    cell: (instance) => <PutBackButton service={service} instance={instance} />,
  };
  return (
    <Section title={t.title}>
      <DataTable
        caption={t.caption}
        rows={news.drained}
        keyOf={({ key }) => key}
        columns={[
          { title: t.address, cell: ({ address }) => <Word>{address}</Word> },
          { title: t.when, cell: ({ sinceMs }) => t.ago(duration(sinceMs + passedMs)) },
          ...(session.value?.mayWrite ? [action] : []),
        ]}
      />
    </Section>
  );
}
