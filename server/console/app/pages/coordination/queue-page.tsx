// One queue: how many items it has, who works at them, and what failed.
import type { JSX } from "preact";
import { texts } from "../../lib/language.ts";
import { Link } from "../../lib/router.tsx";
import { Explained } from "../../ui/explained.tsx";
import { Badge, Page } from "../../ui/page.tsx";
import { Word } from "../../ui/truncated-text.tsx";

const text = texts({
  en: { coordination: "Coordination", kind: "Queue", state: "How it stands" },
  zh: { coordination: "协调", kind: "队列", state: "当前状态" },
});

export function QueuePage({ name }: { readonly name: string }): JSX.Element {
  const t = text();
  return (
    <Page
      title={
        <>
          <span class="trail">
            <Link to="/coordination">{t.coordination}</Link> /{" "}
          </span>
          <Word>{name}</Word> <Badge>{t.kind}</Badge>
        </>
      }
    >
      <Explained title={t.state} kind="queue" name={name} />
    </Page>
  );
}
