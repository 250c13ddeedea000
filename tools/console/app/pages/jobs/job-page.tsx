// Detail page of a schedule or singleton: its state, its last results, and the orders that steer it.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { JobAction, JobDetail, JobResultRow, JobRow } from "../../../shared/jobs.ts";
import { session } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { useLoaded } from "../../lib/load.ts";
import { count } from "../../lib/number.ts";
import { Link, pathTo } from "../../lib/router.tsx";
import { duration, shortTime } from "../../lib/time.ts";
import { Age } from "../../ui/age.tsx";
import { DataTable } from "../../ui/data-table.tsx";
import { EmptyState } from "../../ui/empty-state.tsx";
import { Notice, Progress } from "../../ui/notice.tsx";
import { Breadcrumb, Fact, Page, Section } from "../../ui/page.tsx";
import { TruncatedText } from "../../ui/truncated-text.tsx";
import { OrderDialog, type OrderDialogProps } from "./order-dialog.tsx";
import { JobState, jobText, Leader, NextRun, Outcome, Pattern, Pause, slotText, WaitingRequest } from "./parts.tsx";

const text = texts({
  en: {
    actions: { run: "Run now…", pause: "Pause…", resume: "Resume…", withdraw: "Withdraw…" },
    gone: "Job not found",
    goneHint: "No schedule or singleton has this name. Check the name and the namespace.",
    status: "Status",
    slot: "Slot",
    retry: "Slot to retry",
    rivalPatterns: "The instances disagree on the pattern, and only that of the leader runs:",
    instances: "All instances",
    started: "Started",
    runningSince: "Current run started",
    lastResults: "Last results",
    caption: "The last ten results, newest first",
    noResults: "No run has ended yet.",
    result: "Result",
    duration: "Duration",
    requestedBy: "Requested by",
    errors: "Only the name and code of an error are stored. Its message and stack are in the log of the instance.",
  },
  zh: {
    actions: { run: "立即运行……", pause: "暂停……", resume: "恢复……", withdraw: "撤回……" },
    gone: "任务不存在",
    goneHint: "没有此名称的定时任务或单例任务。请检查名称和命名空间。",
    status: "概况",
    slot: "计划时间",
    retry: "待重试的运行",
    rivalPatterns: "各实例的时间表达式不一致，只有 leader 的表达式会运行：",
    instances: "所有实例",
    started: "开始时间",
    runningSince: "本次运行开始于",
    lastResults: "最近的结果",
    caption: "最近十次结果，最新的在前",
    noResults: "尚无已结束的运行。",
    result: "结果",
    duration: "耗时",
    requestedBy: "请求者",
    errors: "仅存储错误的名称和代码。错误消息和堆栈请查看实例的日志。",
  },
});

const refreshMs = 1_500;

export function JobPage({ name }: { readonly name: string }): JSX.Element {
  const path = `/jobs/detail?${new URLSearchParams({ name })}`;
  const { value, error, loadedAtMs, reload } = useLoaded<JobDetail>(path, { intervalMs: refreshMs });
  const [order, setOrder] = useState<Omit<OrderDialogProps, "onClose">>();
  const job = value?.job;
  const t = text();
  const buttons =
    session.value?.canWrite &&
    job !== undefined &&
    actionsOf(job).map((action) => (
      <button key={action} type="button" onClick={() => setOrder({ action, job })}>
        {t.actions[action]}
      </button>
    ));
  const close = (): void => {
    setOrder(undefined);
    reload();
  };
  return (
    <Page title={<Breadcrumb to="/jobs" list={jobText().jobs} name={name} />} actions={buttons}>
      <Progress error={error} loadedAtMs={loadedAtMs} />
      {value !== undefined && job === undefined && <EmptyState title={t.gone} hint={t.goneHint} />}
      {job?.pause !== undefined && <Pause {...job.pause} />}
      {job?.requests.map((request) => (
        <WaitingRequest key={request.id} request={request}>
          {session.value?.canWrite && (
            <button type="button" onClick={() => setOrder({ action: "withdraw", job, request })}>
              {t.actions.withdraw}
            </button>
          )}
        </WaitingRequest>
      ))}
      {job !== undefined && job.rivalPatterns.length > 0 && (
        <Notice level="warning">
          {t.rivalPatterns} <code>{job.rivalPatterns.join("; ").slice(0, 300)}</code>
        </Notice>
      )}
      {job !== undefined && <Status {...job} />}
      {job !== undefined && <Results results={job.results} />}
      {order !== undefined && <OrderDialog {...order} onClose={close} />}
    </Page>
  );
}

const actionsOf = ({ kind, pause }: JobRow): readonly JobAction[] => [
  ...(kind === "schedule" ? (["run"] as const) : []),
  pause === undefined ? "pause" : "resume",
];

function Status(job: JobRow): JSX.Element {
  const t = { ...jobText(), ...text() };
  return (
    <Section title={t.status}>
      <dl class="facts">
        <Fact label={t.state} value={<JobState {...job} />} />
        {job.kind === "schedule" && <Fact label={t.pattern} value={<Pattern {...job} />} />}
        {job.kind === "schedule" && <Fact label={t.next} value={<NextRun {...job} />} />}
        {job.retry !== undefined && (
          <Fact label={t.retry} value={`${slotText(job.retry.slot)}, ${jobText().attempt(count(job.retry.attempt))}`} />
        )}
        {job.runningSince !== undefined && <Fact label={t.runningSince} value={<Age time={job.runningSince} />} />}
        <Fact label={t.instance} value={<Leader {...job} />} />
        <Fact label={t.instances} value={<Link to={pathTo("coordination", job.name)}>{count(job.instances)}</Link>} />
      </dl>
    </Section>
  );
}

const durationOf = ({ durationMs }: JobResultRow): string =>
  durationMs === undefined ? "—" : durationMs < 10_000 ? shortTime(durationMs) : duration(durationMs);

function Results({ results }: Pick<JobRow, "results">): JSX.Element {
  const t = text();
  return (
    <Section title={t.lastResults}>
      <DataTable
        caption={t.caption}
        rows={results}
        empty={<p class="quiet">{t.noResults}</p>}
        keyOf={(result) => String(results.indexOf(result))}
        columns={[
          { title: t.started, cell: ({ startedAt }) => <Age time={startedAt} /> },
          ...(results.some(({ slot }) => slot !== undefined)
            ? [{ title: t.slot, cell: ({ slot = "—" }: JobResultRow) => slotText(slot) }]
            : []),
          { title: t.result, cell: (result) => <Outcome {...result} /> },
          { title: t.duration, cell: durationOf },
          { title: jobText().instance, isMinor: true, cell: ({ by }) => <TruncatedText>{by}</TruncatedText> },
          {
            title: t.requestedBy,
            isMinor: true,
            cell: ({ requestedBy = "—" }) => <TruncatedText>{requestedBy}</TruncatedText>,
          },
        ]}
      />
      {results.some(({ state }) => state === "failed") && <small>{t.errors}</small>}
    </Section>
  );
}
