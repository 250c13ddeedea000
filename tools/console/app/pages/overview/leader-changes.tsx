import type { JSX } from "preact";
import type { LeaderChange } from "../../../shared/overview.ts";
import { texts } from "../../lib/language.ts";
import { count } from "../../lib/number.ts";
import { ago, duration } from "../../lib/time.ts";
import { PartialNotice } from "../../ui/notice.tsx";
import { Section } from "../../ui/page.tsx";

const text = texts({
  en: {
    title: "Leader changes",
    none: (age: string) => `No changes since monitoring started ${age} ago.`,
    some: (age: string) => `Changes since monitoring started ${age} ago.`,
    more: (n: string) => `Earlier changes that are not shown: ${n}`,
    took: (from: string, to: string) => `Leader changed from ${from} to ${to}`,
    came: (to: string) => `${to} became leader`,
    lost: (from: string) => `${from} lost leadership; no leader elected`,
  },
  zh: {
    title: "领导者变更",
    none: (age) => `自 ${age}前开始监控以来没有变更。`,
    some: (age) => `自 ${age}前开始监控以来的变更。`,
    more: (n) => `另有 ${n} 次更早的变更未显示。`,
    took: (from, to) => `领导者从 ${from} 变更为 ${to}`,
    came: (to) => `${to} 成为领导者`,
    lost: (from) => `${from} 失去领导权，尚未选出新的领导者`,
  },
});

export interface LeaderChangesProps {
  readonly changes: readonly LeaderChange[];
  readonly omitted: number;
  readonly watchedMs: number;
}

export function LeaderChanges({ changes, omitted, watchedMs }: LeaderChangesProps): JSX.Element {
  const watched = duration(watchedMs);
  return (
    <Section title={text().title}>
      <p class="quiet">{changes.length === 0 ? text().none(watched) : text().some(watched)}</p>
      {changes.length > 0 && (
        <ul class="leader-changes">
          {changes.map((change, index) => (
            <li key={`${change.from} ${change.to} ${changes.length - index}`}>
              <small>{ago(change.ageMs)}</small> {describe(change)}
            </li>
          ))}
        </ul>
      )}
      {omitted > 0 && <PartialNotice>{text().more(count(omitted))}</PartialNotice>}
    </Section>
  );
}

function describe({ from, to }: LeaderChange): string {
  if (to === undefined) return text().lost(from ?? "");
  return from === undefined ? text().came(to) : text().took(from, to);
}
