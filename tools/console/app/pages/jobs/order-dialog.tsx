// Confirmation dialog for running, pausing and resuming a job.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { JobAction, JobRequest, JobRequestRow, JobResponse, JobRow } from "../../../shared/jobs.ts";
import { post } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { count } from "../../lib/number.ts";
import { useMutation } from "../../lib/use-mutation.ts";
import { ConfirmButtons, Dialog } from "../../ui/dialog.tsx";
import { Field } from "../../ui/field.tsx";
import { ErrorNotice } from "../../ui/notice.tsx";
import { toast } from "../../ui/toasts.tsx";
import { Pause, WaitingRequest } from "./parts.tsx";

const text = texts({
  en: {
    run: {
      title: "Run this job now?",
      effect: "It runs once, even while it is paused, as soon as no other run is in progress.",
      confirm: "Run",
      done: "Run requested",
      unchanged: "An earlier request has not started yet. Its run serves both.",
    },
    pause: {
      title: "Pause this job?",
      effect: "A run in progress finishes. No scheduled run starts until the job is resumed, even after a deploy.",
      confirm: "Pause",
      done: "Paused",
      unchanged: "The job was paused already. That pause is kept.",
    },
    resume: {
      title: "Resume this job?",
      effect: 'It runs on schedule again. Runs that fell into the pause are skipped, unless it has missed: "all".',
      confirm: "Resume",
      done: "Resumed",
      unchanged: "The job was not paused.",
    },
    withdraw: {
      title: "Withdraw this request?",
      effect: "Its runs that have not started are canceled. A run in progress continues.",
      confirm: "Withdraw",
      done: "Withdrawn",
      unchanged: "Nothing was withdrawn: the request has started, or was withdrawn already.",
    },
    despitePause: (n: string) => `Waiting requests (${n}) run despite the pause, unless you withdraw them.`,
    singleton: {
      pause: "Its task is told to stop, and does not start until the job is resumed, even after a deploy.",
      resume: "Its task starts again.",
    },
    reason: "Reason",
    reasonHint: "Optional. Everyone who may read the job sees it.",
  },
  zh: {
    run: {
      title: "立即运行此任务？",
      effect: "任务将在没有其他运行时执行一次，即使它已暂停。",
      confirm: "运行",
      done: "已请求运行",
      unchanged: "之前的请求尚未开始，两次请求将合并为一次运行。",
    },
    pause: {
      title: "暂停此任务？",
      effect: "进行中的运行会继续完成。恢复之前不再按计划运行，重新部署后也是如此。",
      confirm: "暂停",
      done: "已暂停",
      unchanged: "该任务已处于暂停状态，原有的暂停保持不变。",
    },
    resume: {
      title: "恢复此任务？",
      effect: '任务将重新按计划运行。除非设置了 missed: "all"，否则暂停期间的运行会被跳过。',
      confirm: "恢复",
      done: "已恢复",
      unchanged: "该任务未处于暂停状态。",
    },
    withdraw: {
      title: "撤回此请求？",
      effect: "尚未开始的运行将被取消。进行中的运行会继续。",
      confirm: "撤回",
      done: "已撤回",
      unchanged: "未撤回任何请求：该请求已开始运行或已被撤回。",
    },
    despitePause: (n) => `${n} 个等待中的请求在暂停期间仍会运行，除非将其撤回。`,
    singleton: { pause: "任务将收到停止信号，恢复之前不再启动，重新部署后也是如此。", resume: "任务将重新启动。" },
    reason: "原因",
    reasonHint: "可选。所有有权读取该任务的用户都能看到。",
  },
});

const maxReasonLength = 200;
/** Keeps the buttons in view. The page lists all requests. */
const maxRequestsShown = 2;

export interface OrderDialogProps {
  readonly action: JobAction;
  readonly job: JobRow;
  /** The request to withdraw. */
  readonly request?: JobRequestRow;
  onClose(): void;
}

export function OrderDialog({
  action,
  job: { name, kind, pause, requests },
  request,
  onClose,
}: OrderDialogProps): JSX.Element {
  const [reason, setReason] = useState("");
  const { error, run } = useMutation();
  const t = text();
  const confirm = async (): Promise<void> => {
    await run(async (signal) => {
      const order: JobRequest = { name, action, reason, pausedAt: pause?.at, id: request?.id };
      const { isChanged } = await post<JobResponse>("/jobs/order", order, { signal });
      toast(isChanged ? t[action].done : t[action].unchanged);
      onClose();
    });
  };
  return (
    <Dialog title={t[action].title} onClose={onClose}>
      <div class="stack">
        <p class="key-in-full">{name.slice(0, 1_000)}</p>
        {pause !== undefined && <Pause {...pause} />}
        {request !== undefined && <WaitingRequest request={request} />}
        <p>
          {kind === "singleton" && (action === "pause" || action === "resume") ? t.singleton[action] : t[action].effect}
        </p>
        {action === "pause" && requests.length > 0 && <p>{t.despitePause(count(requests.length))}</p>}
        {action === "pause" &&
          requests.slice(0, maxRequestsShown).map((each) => <WaitingRequest key={each.id} request={each} />)}
        {(action === "run" || action === "pause") && (
          <Field label={t.reason} hint={t.reasonHint}>
            <input
              maxLength={maxReasonLength}
              value={reason}
              onInput={({ currentTarget }) => setReason(currentTarget.value)}
            />
          </Field>
        )}
        <ErrorNotice error={error} loadedAtMs={0} />
        <ConfirmButtons label={t[action].confirm} kind="primary" onConfirm={confirm} onCancel={onClose} />
      </div>
    </Dialog>
  );
}
