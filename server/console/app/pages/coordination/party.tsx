// Table cells that describe a holder or waiter.
import type { JSX } from "preact";
import type { OwnedKind, Party } from "../../../shared/coordination.ts";
import { texts } from "../../lib/language.ts";
import { duration } from "../../lib/time.ts";
import { Badge } from "../../ui/page.tsx";
import { Word } from "../../ui/truncated-text.tsx";

const text = texts({
  en: {
    process: (id: number) => `PID ${id}`,
    silent: "no holder metadata",
    silentHint:
      "Only the Quorate recipes store holder metadata. etcdctl and other client libraries do not.",
    wants: { read: "reads", write: "writes" },
    kinds: { lock: "Lock", election: "Election", sharedLock: "Read-write lock", semaphore: "Semaphore" },
    atMost: (age: string) => `at most ${age}`,
    atLeast: (age: string) => `at least ${age}`,
    heldHint: "Measured from when the console observed the acquisition.",
    atMostHint: "Time since the lock was requested. It was already held when monitoring started.",
    atLeastHint: "Time since the console first observed this client, which does not record its request time.",
  },
  zh: {
    process: (id) => `进程 ${id}`,
    silent: "无持有者元数据",
    silentHint: "只有 Quorate 客户端库会写入持有者元数据，etcdctl 和其他客户端库不会。",
    wants: { read: "读", write: "写" },
    kinds: { lock: "锁", election: "选举", sharedLock: "读写锁", semaphore: "信号量" },
    atMost: (age) => `不超过 ${age}`,
    atLeast: (age) => `至少 ${age}`,
    heldHint: "从控制台观察到加锁成功时起算。",
    atMostHint: "从请求加锁时起算。开始监控时该锁已被持有。",
    atLeastHint: "从控制台首次观察到该客户端时起算。该客户端未记录请求时间。",
  },
});

export const kindName = (kind: OwnedKind): string => text().kinds[kind];

/** Identifies a contender by its election value, its host and PID, or its lease ID. */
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

/** Shows how long the lock has been held, or a bound if the exact time is unknown. */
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

export function WaitsFor({ party, passedMs }: { readonly party: Party; readonly passedMs: number }): JSX.Element {
  const age = duration(party.ageMs + passedMs);
  return party.isAgeSeen ? <span title={text().atLeastHint}>{text().atLeast(age)}</span> : <span>{age}</span>;
}
