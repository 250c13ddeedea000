// Table cells that describe a holder or waiter.
import type { JSX } from "preact";
import type { ContenderInfo, HolderIdentity, LockKind } from "../../../shared/coordination.ts";
import { texts } from "../../lib/language.ts";
import { duration } from "../../lib/time.ts";
import { Badge } from "../../ui/page.tsx";
import { TruncatedText } from "../../ui/truncated-text.tsx";

const text = texts({
  en: {
    process: (id: number) => `PID ${id}`,
    anonymous: "no holder metadata",
    anonymousHint: "Only the Quorate recipes store holder metadata. etcdctl and other client libraries do not.",
    wants: { read: "reader", write: "writer" },
    kinds: {
      lock: "Lock",
      election: "Election",
      sharedLock: "Read-write lock",
      semaphore: "Semaphore",
      singleton: "Singleton",
      schedule: "Schedule",
    },
    atMost: (age: string) => `at most ${age}`,
    atLeast: (age: string) => `at least ${age}`,
    heldHint: "Measured from when the console observed the acquisition.",
    atMostHint: "Time since the lock was requested. It was already held when monitoring started.",
    atLeastHint: "Time since the console first observed this client, which does not record its request time.",
  },
  zh: {
    process: (id) => `进程 ${id}`,
    anonymous: "无持有者元数据",
    anonymousHint: "只有 Quorate 客户端库会写入持有者元数据，etcdctl 和其他客户端库不会。",
    wants: { read: "读", write: "写" },
    kinds: {
      lock: "锁",
      election: "选举",
      sharedLock: "读写锁",
      semaphore: "信号量",
      singleton: "单例任务",
      schedule: "定时任务",
    },
    atMost: (age) => `不超过 ${age}`,
    atLeast: (age) => `至少 ${age}`,
    heldHint: "从控制台观察到加锁成功时起算。",
    atMostHint: "从请求加锁时起算。开始监控时该锁已被持有。",
    atLeastHint: "从控制台首次观察到该客户端时起算。该客户端未记录请求时间。",
  },
});

export const kindName = (kind: LockKind): string => text().kinds[kind];

/** Identifies a contender by its service, if it has one, and by its election value, its host and PID, or its lease ID. */
export function ContenderName({ contender }: { readonly contender: HolderIdentity }): JSX.Element {
  const { service, host, processId, label, value, wants, leaseId } = contender;
  const t = text();
  const name = value ?? host;
  return (
    <>
      {service !== undefined && (
        <strong>
          <TruncatedText>{service}</TruncatedText>
          {" · "}
        </strong>
      )}
      {name === undefined ? (
        <code>
          <TruncatedText>{leaseId}</TruncatedText>
        </code>
      ) : (
        <TruncatedText>{name}</TruncatedText>
      )}{" "}
      {wants !== undefined && <Badge>{t.wants[wants]}</Badge>}
      <span class="sub" title={name === undefined ? t.anonymousHint : undefined}>
        {processId !== undefined && t.process(processId)}
        {label !== undefined && (
          <>
            {" · "}
            <TruncatedText>{label}</TruncatedText>
          </>
        )}
        {name === undefined && t.anonymous}
      </span>
    </>
  );
}

/** Shows how long the lock has been held, or a bound if the exact time is unknown. */
export function HeldFor({ contender, elapsedMs }: TimeProps): JSX.Element {
  const { heldMs, ageMs, isAgeObserved } = contender;
  const t = text();
  if (heldMs !== undefined) return <span title={t.heldHint}>{duration(heldMs + elapsedMs)}</span>;
  const age = duration(ageMs + elapsedMs);
  return isAgeObserved ? (
    <span title={t.atLeastHint}>{t.atLeast(age)}</span>
  ) : (
    <span title={t.atMostHint}>{t.atMost(age)}</span>
  );
}

export function WaitsFor({ contender, elapsedMs }: TimeProps): JSX.Element {
  const age = duration(contender.ageMs + elapsedMs);
  return contender.isAgeObserved ? <span title={text().atLeastHint}>{text().atLeast(age)}</span> : <span>{age}</span>;
}

interface TimeProps {
  readonly contender: ContenderInfo;
  readonly elapsedMs: number;
}
