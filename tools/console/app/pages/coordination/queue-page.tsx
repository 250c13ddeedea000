// Detail page of a queue: the output of `quorate explain`, and retrying its dead letters.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { QueueRow, RetryResponse } from "../../../shared/coordination.ts";
import { post, session } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { type Loaded, refreshCount, useLoaded } from "../../lib/load.ts";
import { count } from "../../lib/number.ts";
import { useMutation } from "../../lib/use-mutation.ts";
import { ConfirmButtons, Dialog } from "../../ui/dialog.tsx";
import { Explained } from "../../ui/explained.tsx";
import { ErrorNotice } from "../../ui/notice.tsx";
import { Page } from "../../ui/page.tsx";
import { toast } from "../../ui/toasts.tsx";
import { Title } from "./lock-page.tsx";

const text = texts({
  en: {
    queue: "Queue",
    status: "Status",
    open: "Retry dead letters…",
    title: "Retry all dead letters?",
    effect: (n: string) => `All dead letters (now ${n}) return to the queue, with their failure counts reset.`,
    confirm: "Retry",
    done: (n: string) => `Dead letters requeued: ${n}`,
  },
  zh: {
    queue: "队列",
    status: "状态",
    open: "重试死信……",
    title: "重试所有死信？",
    effect: (n) => `所有死信（当前 ${n} 个）将重新入队，其失败次数将清零。`,
    confirm: "重试",
    done: (n) => `已重新入队的死信：${n}`,
  },
});

export function QueuePage({ name }: { readonly name: string }): JSX.Element {
  const path = session.value?.canWrite ? `/coordination/queue?${new URLSearchParams({ name })}` : undefined;
  // The explanation reads the same keys, and reports a failure.
  const queue = useLoaded<QueueRow>(path);
  const [isRetrying, setRetrying] = useState(false);
  const t = text();
  const retry = (queue.value?.deadLetters ?? 0) > 0 && (
    <button type="button" class="primary" onClick={() => setRetrying(true)}>
      {t.open}
    </button>
  );
  const close = (): void => {
    setRetrying(false);
    refreshCount.value += 1;
  };
  return (
    <Page title={<Title name={name} kinds={[t.queue]} />} actions={retry}>
      <Explained title={t.status} kind="queue" name={name} />
      {isRetrying && <RetryDialog name={name} queue={queue} onClose={close} />}
    </Page>
  );
}

interface RetryDialogProps {
  readonly name: string;
  readonly queue: Loaded<QueueRow>;
  onClose(): void;
}

function RetryDialog({ name, queue, onClose }: RetryDialogProps): JSX.Element {
  const { error, run } = useMutation();
  const t = text();
  const retry = async (): Promise<void> => {
    await run(async (signal) => {
      const { retried } = await post<RetryResponse>("/coordination/retry", { name }, { signal });
      toast(t.done(count(retried)));
      onClose();
    });
  };
  return (
    <Dialog title={t.title} onClose={onClose}>
      <div class="stack">
        <p class="key-in-full">{name.slice(0, 1_000)}</p>
        <ErrorNotice error={queue.error} loadedAtMs={queue.loadedAtMs} />
        {queue.value !== undefined && <p>{t.effect(count(queue.value.deadLetters))}</p>}
        <ErrorNotice error={error} loadedAtMs={0} />
        <ConfirmButtons
          label={t.confirm}
          kind="primary"
          disabled={queue.value === undefined}
          onConfirm={retry}
          onCancel={onClose}
        />
      </div>
    </Dialog>
  );
}
