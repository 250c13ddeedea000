// The facts about a job that its list and its page both show.
import type { ComponentChildren, JSX } from "preact";
import type { JobOrderRow, JobRequestRow, JobResultRow, JobRow } from "../../../shared/jobs.ts";
import { texts } from "../../lib/language.ts";
import { count } from "../../lib/number.ts";
import { Age } from "../../ui/age.tsx";
import { Notice } from "../../ui/notice.tsx";
import { Badge } from "../../ui/page.tsx";
import { TruncatedText } from "../../ui/truncated-text.tsx";
import { ContenderName, kindName } from "../coordination/contender.tsx";

export const jobText = texts({
  en: {
    jobs: "Jobs",
    state: "State",
    pattern: "Pattern",
    next: "Next run",
    instance: "Instance",
    paused: (by: string) => `Paused by ${by}`,
    noInstance: "No instance",
    restarting: "Restarting",
    retrying: "Retrying",
    waitingRequests: (n: string) => `Requests waiting: ${n}`,
    attempt: (n: string) => `attempt ${n}`,
    requestedRun: (by: string) => `${by} has requested a run, which has not started yet`,
    requestedSlot: (by: string, slot: string) => `${by} has requested the slot ${slot}, which has not started yet`,
    requestedSlots: (by: string, n: string, from: string, to: string) =>
      `${by} has requested past slots, of which ${n} have not started yet: ${from} to ${to}`,
    failing: (n: string) => `Failures in a row: ${n}`,
    failingAtLeast: (n: string) => `Failures in a row: at least ${n}`,
    patternsDiffer: "Patterns differ",
    running: "Running",
    active: "Active",
    results: { done: "Succeeded", failed: "Failed", interrupted: "Interrupted" },
  },
  zh: {
    jobs: "任务",
    state: "状态",
    pattern: "时间表达式",
    next: "下次运行",
    instance: "实例",
    paused: (by) => `已被 ${by} 暂停`,
    noInstance: "无实例",
    restarting: "等待重启",
    retrying: "等待重试",
    waitingRequests: (n) => `${n} 个请求等待中`,
    attempt: (n) => `第 ${n} 次尝试`,
    requestedRun: (by) => `${by} 已请求运行，尚未开始`,
    requestedSlot: (by, slot) => `${by} 已请求补跑 ${slot}，尚未开始`,
    requestedSlots: (by, n, from, to) => `${by} 已请求补跑，其中 ${n} 次尚未开始：${from} 至 ${to}`,
    failing: (n) => `连续失败 ${n} 次`,
    failingAtLeast: (n) => `连续失败至少 ${n} 次`,
    patternsDiffer: "时间表达式不一致",
    running: "运行中",
    active: "已启用",
    results: { done: "成功", failed: "失败", interrupted: "已中断" },
  },
});

export function JobState(job: JobRow): JSX.Element {
  const { pause, instances, failures, mayHaveMoreFailures, runningSince, rivalPatterns, retry, requests } = job;
  const t = jobText();
  const isRunning = runningSince !== undefined;
  const isRestarting = pause === undefined && job.leader === undefined && job.restarting > 0;
  return (
    <span class="shares">
      {pause !== undefined && (
        <Badge level="warning">
          <TruncatedText>{t.paused(pause.by)}</TruncatedText>
        </Badge>
      )}
      {instances === 0 && <Badge level="problem">{t.noInstance}</Badge>}
      {isRestarting && <Badge level="warning">{t.restarting}</Badge>}
      {retry !== undefined && <Badge level="warning">{t.retrying}</Badge>}
      {failures > 0 && (
        <Badge level="problem">{(mayHaveMoreFailures ? t.failingAtLeast : t.failing)(count(failures))}</Badge>
      )}
      {rivalPatterns.length > 0 && <Badge level="warning">{t.patternsDiffer}</Badge>}
      {isRunning && <Badge level="note">{t.running}</Badge>}
      {pause === undefined && instances > 0 && failures === 0 && !isRunning && !isRestarting && (
        <Badge level="good">{t.active}</Badge>
      )}
      {requests.length > 0 && <Badge level="note">{t.waitingRequests(count(requests.length))}</Badge>}
    </span>
  );
}

export function Pattern({ kind, pattern, timeZone }: JobRow): ComponentChildren {
  if (pattern === undefined) return kindName(kind);
  return (
    <>
      <code>
        <TruncatedText>{pattern}</TruncatedText>
      </code>
      {timeZone !== undefined && <span class="sub">{timeZone.slice(0, 100)}</span>}
    </>
  );
}

export const NextRun = ({ nextRunAt }: JobRow): JSX.Element => <Age time={nextRunAt ?? ""} isPlanned />;

export const Leader = ({ leader }: JobRow): ComponentChildren => (leader ? <ContenderName contender={leader} /> : "—");

const levels = { done: "good", failed: "problem", interrupted: "warning" } as const;

export function Outcome({ state, error, attempt }: JobResultRow): JSX.Element {
  return (
    <>
      <Badge level={levels[state]}>{jobText().results[state]}</Badge> {error !== undefined && <code>{error}</code>}
      {attempt !== undefined && <span class="sub">{jobText().attempt(count(attempt))}</span>}
    </>
  );
}

interface OrderProps {
  readonly order: JobOrderRow;
  readonly level: "warning" | "note";
  readonly title: string;
  readonly children?: ComponentChildren;
}

function Order({ order: { at, reason }, level, title, children }: OrderProps): JSX.Element {
  return (
    <Notice level={level}>
      <strong>{title.slice(0, 300)}</strong> · <Age time={at} />
      {reason !== undefined && ` · ${reason.slice(0, 300)}`} {children}
    </Notice>
  );
}

/** A slot is shown as `quorate job run --at` takes it. */
export const slotText = (slot: string): string => slot.replace(".000Z", "Z");

export function WaitingRequest({
  request,
  children,
}: {
  readonly request: JobRequestRow;
  readonly children?: ComponentChildren;
}): JSX.Element {
  const { slots } = request;
  const by = request.by.slice(0, 150);
  const t = jobText();
  let title = t.requestedRun(by);
  if (slots?.count === 1) title = t.requestedSlot(by, slotText(slots.next));
  else if (slots !== undefined)
    title = t.requestedSlots(by, count(slots.count), slotText(slots.next), slotText(slots.last));
  return (
    <Order order={request} level="note" title={title}>
      {children}
    </Order>
  );
}

export const Pause = (pause: JobOrderRow): JSX.Element => (
  <Order order={pause} level="warning" title={jobText().paused(pause.by)} />
);
