// Detail page of a queue: item counts, consumers and dead letters.

import type { JSX } from "preact";
import { texts } from "../../lib/language.ts";
import { Explained } from "../../ui/explained.tsx";
import { Page } from "../../ui/page.tsx";
import { Title } from "./lock-page.tsx";

const text = texts({ en: { kind: "Queue", state: "Status" }, zh: { kind: "队列", state: "状态" } });

export function QueuePage({ name }: { readonly name: string }): JSX.Element {
  const t = text();
  return (
    <Page title={<Title name={name} kinds={[t.kind]} />}>
      <Explained title={t.state} kind="queue" name={name} />
    </Page>
  );
}
