// Detail page of a queue or a set of shards, which shows the output of `quorate explain`.

import type { JSX } from "preact";
import { texts } from "../../lib/language.ts";
import { Explained } from "../../ui/explained.tsx";
import { Page } from "../../ui/page.tsx";
import { Title } from "./lock-page.tsx";

const text = texts({
  en: { queue: "Queue", shards: "Shards", state: "Status" },
  zh: { queue: "队列", shards: "分片", state: "状态" },
});

export function ExplainedPage({
  kind,
  name,
}: {
  readonly kind: "queue" | "shards";
  readonly name: string;
}): JSX.Element {
  const t = text();
  return (
    <Page title={<Title name={name} kinds={[t[kind]]} />}>
      <Explained title={t.state} kind={kind} name={name} />
    </Page>
  );
}
