// The facts about a job that its list and its page both show.
import type { ComponentChildren, JSX } from "preact";
import type { JobOrderRow, JobResultRow, JobRow } from "../../../shared/jobs.ts";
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
    failing: (n) => `连续失败 ${n} 次`,
    failingAtLeast: (n) => `连续失败至少 ${n} 次`,
    patternsDiffer: "时间表达式不一致",
    running: "运行中",
    active: "已启用",
    results: { done: "成功", failed: "失败", interrupted: "已中断" },
  },
});

export function JobState(job: JobRow): JSX.Element {
  const { pause, instances, failures, mayHaveMoreFailures, runningSince, rivalPatterns } = job;
  const t = jobText();
  const isRunning = runningSince !== undefined;
  return (
    <span class="shares">
      {pause !== undefined && (
        <Badge level="warning">
          <TruncatedText>{t.paused(pause.by)}</TruncatedText>
        </Badge>
      )}
      {instances === 0 && <Badge level="problem">{t.noInstance}</Badge>}
      {failures > 0 && (
        <Badge level="problem">{(mayHaveMoreFailures ? t.failingAtLeast : t.failing)(count(failures))}</Badge>
      )}
      {rivalPatterns.length > 0 && <Badge level="warning">{t.patternsDiffer}</Badge>}
      {isRunning && <Badge level="note">{t.running}</Badge>}
      {pause === undefined && instances > 0 && failures === 0 && !isRunning && <Badge level="good">{t.active}</Badge>}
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

export function Outcome({ state, error }: JobResultRow): JSX.Element {
  return (
    <>
      <Badge level={levels[state]}>{jobText().results[state]}</Badge> {error !== undefined && <code>{error}</code>}
    </>
  );
}

interface OrderProps {
  readonly order: JobOrderRow;
  readonly level: "warning" | "note";
  readonly title: string;
}

export function Order({ order: { at, reason }, level, title }: OrderProps): JSX.Element {
  return (
    <Notice level={level}>
      <strong>{title.slice(0, 300)}</strong> · <Age time={at} />
      {reason !== undefined && ` · ${reason.slice(0, 300)}`}
    </Notice>
  );
}

export const Pause = (pause: JobOrderRow): JSX.Element => (
  <Order order={pause} level="warning" title={jobText().paused(pause.by)} />
);
