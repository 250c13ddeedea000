// Lists the instances drained through this console, each with a Resume button.
import type { JSX } from "preact";
import type { Drained, ServiceUpdate } from "../../../shared/services.ts";
import { session } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { duration, now } from "../../lib/time.ts";
import { type Column, DataTable } from "../../ui/data-table.tsx";
import { Section } from "../../ui/page.tsx";
import { TruncatedText } from "../../ui/truncated-text.tsx";
import { ResumeButton } from "./resume-button.tsx";

const text = texts({
  en: {
    title: "Drained instances",
    caption: "Instances that can be resumed",
    address: "Address",
    when: "Time",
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
  readonly update: ServiceUpdate;
  readonly atMs: number;
}

export function DrainedInstances({ service, update, atMs }: DrainedInstancesProps): JSX.Element {
  const elapsedMs = Math.max(0, now.value - atMs);
  const t = text();
  const action: Column<Drained> = {
    title: t.action,
    isTitleHidden: true,
    cell: (instance) => <ResumeButton service={service} instance={instance} />,
  };
  return (
    <Section title={t.title}>
      <DataTable
        caption={t.caption}
        rows={update.drained}
        keyOf={({ key }) => key}
        columns={[
          { title: t.address, cell: ({ address }) => <TruncatedText>{address}</TruncatedText> },
          { title: t.when, cell: ({ sinceMs }) => t.ago(duration(sinceMs + elapsedMs)) },
          ...(session.value?.canWrite ? [action] : []),
        ]}
      />
    </Section>
  );
}
