// Somebody who holds something, or waits for it.
import type { JSX } from "preact";
import type { OwnedKind, Party } from "../../../shared/coordination.ts";
import { texts } from "../../lib/language.ts";
import { duration } from "../../lib/time.ts";
import { Badge } from "../../ui/page.tsx";
import { Word } from "../../ui/truncated-text.tsx";

const text = texts({
  en: {
    process: (id: number) => `process ${id}`,
    silent: "says nothing of itself",
    silentHint:
      "Only the recipes of Quorate say who they are. etcdctl and other languages' clients store nothing there.",
    wants: { read: "reads", write: "writes" },
    kinds: { lock: "Lock", election: "Election", sharedLock: "Read-write lock", semaphore: "Semaphore" },
    atMost: (age: string) => `at most ${age}`,
    atLeast: (age: string) => `at least ${age}`,
    heldHint: "The console saw how it got it.",
    atMostHint: "It has been asking for so long, and held it already when the console looked for the first time.",
    atLeastHint: "So long the console has seen it. It does not say itself when it came.",
  },
  zh: {
    process: (id) => `进程 ${id}`,
    silent: "未提供身份信息",
    silentHint: "只有 Quorate 的客户端库会说明身份。etcdctl 和其他语言的客户端不会写入此信息。",
    wants: { read: "读", write: "写" },
    kinds: { lock: "锁", election: "选举", sharedLock: "读写锁", semaphore: "信号量" },
    atMost: (age) => `不超过 ${age}`,
    atLeast: (age) => `至少 ${age}`,
    heldHint: "控制台观察到了它获得所有权的时刻。",
    atMostHint: "这是自它开始请求以来的时间。控制台首次查看时，它已经持有。",
    atLeastHint: "这是控制台观察到的时间。它自己没有说明何时开始等待。",
  },
});

export const kindName = (kind: OwnedKind): string => text().kinds[kind];

/** Who it is: what it proclaims, its machine and process, or else its lease. */
export function Who({ party }: { readonly party: Party }): JSX.Element {
  const { host, processId, label, value, wants, leaseId } = party;
  const t = text();
  const name = value ?? host;
  return (
    <>
      {name === undefined ? (
        <code>
          <Word>{leaseId}</Word>
        </code>
      ) : (
        <Word>{name}</Word>
      )}{" "}
      {wants !== undefined && <Badge>{t.wants[wants]}</Badge>}
      <span class="sub" title={name === undefined ? t.silentHint : undefined}>
        {processId !== undefined && t.process(processId)}
        {label !== undefined && (
          <>
            {" · "}
            <Word>{label}</Word>
          </>
        )}
        {name === undefined && t.silent}
      </span>
    </>
  );
}

/** For how long it has held it, as well as that can be known. */
export function HeldFor({ party, passedMs }: { readonly party: Party; readonly passedMs: number }): JSX.Element {
  const { heldMs, ageMs, isAgeSeen } = party;
  const t = text();
  if (heldMs !== undefined) return <span title={t.heldHint}>{duration(heldMs + passedMs)}</span>;
  const age = duration(ageMs + passedMs);
  return isAgeSeen ? (
    <span title={t.atLeastHint}>{t.atLeast(age)}</span>
  ) : (
    <span title={t.atMostHint}>{t.atMost(age)}</span>
  );
}

/** For how long it has been waiting. */
export function WaitsFor({ party, passedMs }: { readonly party: Party; readonly passedMs: number }): JSX.Element {
  const age = duration(party.ageMs + passedMs);
  return party.isAgeSeen ? <span title={text().atLeastHint}>{text().atLeast(age)}</span> : <span>{age}</span>;
}
