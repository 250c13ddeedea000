import type { JSX } from "preact";
import type { LeaderChange } from "../../../shared/overview.ts";
import { texts } from "../../lib/language.ts";
import { duration } from "../../lib/time.ts";
import { Section } from "../../ui/page.tsx";

const text = texts({
  en: {
    title: "Changes of the leader",
    none: (age: string) => `None since the console began to watch, ${age} ago.`,
    some: (age: string) => `Seen since the console began to watch, ${age} ago.`,
    ago: (age: string) => `${age} ago`,
    took: (from: string, to: string) => `${to} took over from ${from}`,
    came: (to: string) => `${to} became leader`,
    lost: (from: string) => `${from} was leader no more, and nobody else was`,
  },
  zh: {
    title: "领导者变更",
    none: (age) => `自控制台 ${age}前开始观察以来没有变更。`,
    some: (age) => `控制台 ${age}前开始观察以来看到的变更。`,
    ago: (age) => `${age}前`,
    took: (from, to) => `${to} 接替了 ${from}`,
    came: (to) => `${to} 成为领导者`,
    lost: (from) => `${from} 不再是领导者，且暂无继任者`,
  },
});

export interface LeaderChangesProps {
  readonly changes: readonly LeaderChange[];
  readonly watchedMs: number;
}

export function LeaderChanges({ changes, watchedMs }: LeaderChangesProps): JSX.Element {
  const watched = duration(watchedMs);
  return (
    <Section title={text().title}>
      <p class="quiet">{changes.length === 0 ? text().none(watched) : text().some(watched)}</p>
      {changes.length > 0 && (
        <ul class="leader-changes">
          {changes.map((change, index) => (
            <li key={`${change.from} ${change.to} ${changes.length - index}`}>
              <small>{text().ago(duration(change.ageMs))}</small> {describe(change)}
            </li>
          ))}
        </ul>
      )}
    </Section>
  );
}

function describe({ from, to }: LeaderChange): string {
  if (to === undefined) return text().lost(from ?? "");
  return from === undefined ? text().came(to) : text().took(from, to);
}
