// Confirmation dialog for retrying and discarding dead letters, and for pausing and resuming a queue.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { ItemRow, QueueAction, QueueRequest, QueueResponse, QueueStatus } from "../../../shared/queues.ts";
import { post } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import type { Loaded } from "../../lib/load.ts";
import { count } from "../../lib/number.ts";
import { useMutation } from "../../lib/use-mutation.ts";
import { ConfirmButtons, Dialog } from "../../ui/dialog.tsx";
import { Field } from "../../ui/field.tsx";
import { ErrorNotice } from "../../ui/notice.tsx";
import { toast } from "../../ui/toasts.tsx";
import { PauseNotice } from "./parts.tsx";

const text = texts({
  en: {
    retry: {
      title: "Retry all dead letters?",
      effect: (n: string) => `All dead letters (now ${n}) return to the queue, with their failure counts reset.`,
      confirm: "Retry",
      done: (n: string) => `Dead letters requeued: ${n}`,
    },
    discard: {
      title: "Discard all dead letters?",
      effect: (n: string) => `All dead letters (now ${n}) are deleted permanently.`,
      confirm: "Discard",
      done: (n: string) => `Dead letters discarded: ${n}`,
    },
    pause: {
      title: "Pause this queue?",
      effect: (_: string) =>
        "Running items finish, and no other item starts until the queue is resumed, even after a deploy. " +
        "Consumers in Go or with an earlier SDK ignore the pause, and the console cannot see all of them.",
      confirm: "Pause",
      done: (n: string): string => (n === "0" ? "The queue was paused already. That pause is kept." : "Paused"),
    },
    resume: {
      title: "Resume this queue?",
      effect: (_: string) => "Its consumers take items again.",
      confirm: "Resume",
      done: (n: string): string => (n === "0" ? "The queue was not paused." : "Resumed"),
    },
    one: {
      retry: { title: "Retry this dead letter?", effect: "It returns to the queue, with its failure count reset." },
      discard: { title: "Discard this dead letter?", effect: "It is deleted permanently." },
    },
    reason: "Reason",
    reasonHint: "Optional. Everyone who may read the queue sees it.",
  },
  zh: {
    retry: {
      title: "重试所有死信？",
      effect: (n) => `所有死信（当前 ${n} 个）将重新入队，其失败次数将清零。`,
      confirm: "重试",
      done: (n) => `已重新入队的死信：${n}`,
    },
    discard: {
      title: "丢弃所有死信？",
      effect: (n) => `所有死信（当前 ${n} 个）将被永久删除。`,
      confirm: "丢弃",
      done: (n) => `已丢弃的死信：${n}`,
    },
    pause: {
      title: "暂停此队列？",
      effect: () =>
        "处理中的任务会继续完成。恢复之前不再开始其他任务，重新部署后也是如此。" +
        "Go 或旧版 SDK 的消费者会忽略暂停，控制台无法发现所有这类消费者。",
      confirm: "暂停",
      done: (n) => (n === "0" ? "该队列已处于暂停状态，原有的暂停保持不变。" : "已暂停"),
    },
    resume: {
      title: "恢复此队列？",
      effect: () => "消费者将重新开始领取任务。",
      confirm: "恢复",
      done: (n) => (n === "0" ? "该队列未处于暂停状态。" : "已恢复"),
    },
    one: {
      retry: { title: "重试此死信？", effect: "它将重新入队，其失败次数将清零。" },
      discard: { title: "丢弃此死信？", effect: "它将被永久删除。" },
    },
    reason: "原因",
    reasonHint: "可选。所有有权读取该队列的用户都能看到。",
  },
});

const maxReasonLength = 200;

/** An action, and what the page showed when the user chose it. */
export interface Order {
  readonly action: QueueAction;
  readonly queue: QueueStatus;
  /** The one dead letter to retry or discard. */
  readonly item?: ItemRow;
}

export interface ActionDialogProps extends Order {
  /** The current status. Without it, as after a denial, nothing that was read earlier is shown. */
  readonly status: Loaded<QueueStatus>;
  onClose(): void;
}

export function ActionDialog({ action, queue, item, status, onClose }: ActionDialogProps): JSX.Element {
  const [reason, setReason] = useState("");
  const { error, run } = useMutation();
  const t = text();
  const isReadable = status.value !== undefined;
  const { title, effect } =
    item !== undefined && (action === "retry" || action === "discard")
      ? t.one[action]
      : { title: t[action].title, effect: t[action].effect(count(queue.deadLetters)) };
  const confirm = async (): Promise<void> => {
    await run(async (signal) => {
      const request: QueueRequest = { name: queue.name, revision: (item ?? queue).revision, id: item?.id, reason };
      const { changed } = await post<QueueResponse>(`/queues/${action}`, request, { signal });
      toast(t[action].done(count(changed)));
      onClose();
    });
  };
  return (
    <Dialog title={title} onClose={onClose}>
      <div class="stack">
        <p class="key-in-full">{item?.id ?? queue.name.slice(0, 1_000)}</p>
        <ErrorNotice error={status.error} loadedAtMs={status.loadedAtMs} />
        {isReadable && queue.pause !== undefined && <PauseNotice pause={queue.pause} />}
        {isReadable && <p>{effect}</p>}
        {action === "pause" && (
          <Field label={t.reason} hint={t.reasonHint}>
            <input
              maxLength={maxReasonLength}
              value={reason}
              onInput={({ currentTarget }) => setReason(currentTarget.value)}
            />
          </Field>
        )}
        <ErrorNotice error={error} loadedAtMs={0} />
        <ConfirmButtons
          label={t[action].confirm}
          kind={action === "discard" ? "danger" : "primary"}
          disabled={!isReadable}
          onConfirm={confirm}
          onCancel={onClose}
        />
      </div>
    </Dialog>
  );
}
