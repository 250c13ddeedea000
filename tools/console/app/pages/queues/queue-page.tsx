// Detail page of a queue: its pause, its items, and the output of `quorate explain`.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { QueueAction, QueueStatus } from "../../../shared/queues.ts";
import { session } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { refreshCount, useLoaded } from "../../lib/load.ts";
import { EmptyState } from "../../ui/empty-state.tsx";
import { Explained } from "../../ui/explained.tsx";
import { ErrorNotice } from "../../ui/notice.tsx";
import { Page } from "../../ui/page.tsx";
import { Title } from "../coordination/lock-page.tsx";
import { ActionDialog, type Order } from "./action-dialog.tsx";
import { ItemDialog } from "./item-dialog.tsx";
import { ItemList } from "./item-list.tsx";
import { PauseNotice } from "./parts.tsx";

const text = texts({
  en: {
    queue: "Queue",
    status: "Status",
    retry: "Retry dead letters…",
    discard: "Discard dead letters…",
    pause: "Pause…",
    resume: "Resume…",
    empty: "This queue is empty",
    emptyHint: "No item is waiting or running, and there are no dead letters. New items appear here.",
  },
  zh: {
    queue: "队列",
    status: "状态",
    retry: "重试死信……",
    discard: "丢弃死信……",
    pause: "暂停……",
    resume: "恢复……",
    empty: "此队列为空",
    emptyHint: "没有等待中或处理中的任务，也没有死信。新任务会显示在这里。",
  },
});

/** The findings that the notice and the list of items replace. */
const shownFindings = /^queue\.(paused|deadLetter|moreDeadLetters)$/;

export function QueuePage({ name }: { readonly name: string }): JSX.Element {
  const status = useLoaded<QueueStatus>(`/queues/status?${new URLSearchParams({ name })}`);
  const { value: queue, error, loadedAtMs } = status;
  // A dialog keeps the status that it was opened with, because its write is conditional on that.
  const [order, setOrder] = useState<Order>();
  const [openId, setOpenId] = useState<string>();
  const t = text();
  const button = (action: QueueAction, shown: QueueStatus, isPrimary: boolean): JSX.Element => (
    <button type="button" class={isPrimary ? "primary" : undefined} onClick={() => setOrder({ action, queue: shown })}>
      {t[action]}
    </button>
  );
  const actions = queue !== undefined && session.value?.canWrite && (
    <>
      {queue.deadLetters > 0 && button("retry", queue, queue.pause === undefined)}
      {queue.deadLetters > 0 && button("discard", queue, false)}
      {queue.pause === undefined ? button("pause", queue, false) : button("resume", queue, true)}
    </>
  );
  const close = (): void => {
    setOrder(undefined);
    setOpenId(undefined);
    refreshCount.value += 1;
  };
  const hasItems = queue !== undefined && queue.ready + queue.delayed + queue.claimed + queue.deadLetters > 0;
  return (
    <Page title={<Title name={name} kinds={[t.queue]} />} actions={actions}>
      <ErrorNotice error={error} loadedAtMs={loadedAtMs} />
      {queue?.pause !== undefined && <PauseNotice pause={queue.pause} />}
      {queue !== undefined && !hasItems && <EmptyState title={t.empty} hint={t.emptyHint} />}
      {hasItems && <Explained title={t.status} kind="queue" name={name} except={shownFindings} />}
      {hasItems && <ItemList queue={queue} onOpen={setOpenId} />}
      {order !== undefined && <ActionDialog {...order} status={status} onClose={close} />}
      {order === undefined && openId !== undefined && queue !== undefined && (
        <ItemDialog
          name={name}
          id={openId}
          onAction={(action, item) => setOrder({ action, queue, item })}
          onClose={close}
        />
      )}
    </Page>
  );
}
