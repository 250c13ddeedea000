// Detail page of a queue: item counts, consumers and dead letters.
import type { JSX } from "preact";
import { texts } from "../../lib/language.ts";
import { Link } from "../../lib/router.tsx";
import { Explained } from "../../ui/explained.tsx";
import { Badge, Page } from "../../ui/page.tsx";
import { TruncatedText } from "../../ui/truncated-text.tsx";

const text = texts({
  en: { coordination: "Coordination", kind: "Queue", state: "Status" },
  zh: { coordination: "协调", kind: "队列", state: "状态" },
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
          <TruncatedText>{name}</TruncatedText> <Badge>{t.kind}</Badge>
        </>
      }
    >
      <Explained title={t.state} kind="queue" name={name} />
    </Page>
  );
}
