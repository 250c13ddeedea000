// Shows one item of a queue with its whole payload and error.
import type { JSX } from "preact";
import type { ItemRow } from "../../../shared/queues.ts";
import { session } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { useLoaded } from "../../lib/load.ts";
import { count } from "../../lib/number.ts";
import { Age } from "../../ui/age.tsx";
import { Dialog } from "../../ui/dialog.tsx";
import { ErrorNotice } from "../../ui/notice.tsx";
import { Fact } from "../../ui/page.tsx";
import { ValueView } from "../../ui/value-view.tsx";
import { itemText } from "./parts.tsx";

const text = texts({
  en: {
    title: "Item",
    dead: "Dead letter",
    priority: "Priority",
    worker: "Consumer",
    gone: "Its session has expired, so the item is redelivered.",
    retry: "Retry…",
    discard: "Discard…",
  },
  zh: {
    title: "任务",
    dead: "死信",
    priority: "优先级",
    worker: "消费者",
    gone: "其会话已过期，任务将被重新投递。",
    retry: "重试……",
    discard: "丢弃……",
  },
});

export interface ItemDialogProps {
  readonly name: string;
  readonly id: string;
  onAction(action: "retry" | "discard", item: ItemRow): void;
  onClose(): void;
}

export function ItemDialog({ name, id, onAction, onClose }: ItemDialogProps): JSX.Element {
  const { value: item, error, loadedAtMs } = useLoaded<ItemRow>(`/queues/item?${new URLSearchParams({ name, id })}`);
  const t = text();
  return (
    <Dialog title={t.title} isWide onClose={onClose}>
      <div class="stack">
        <p class="key-in-full">{id}</p>
        <ErrorNotice error={error} loadedAtMs={loadedAtMs} />
        {item?.state === "dead" && session.value?.canWrite && (
          <div class="row">
            <button type="button" class="primary" onClick={() => onAction("retry", item)}>
              {t.retry}
            </button>
            <button type="button" onClick={() => onAction("discard", item)}>
              {t.discard}
            </button>
          </div>
        )}
        {item !== undefined && <Details {...item} />}
      </div>
    </Dialog>
  );
}

function Details({ state, since, dueAt, priority, failures, worker, reason, value, encoding }: ItemRow): JSX.Element {
  const [t, labels] = [text(), itemText()];
  return (
    <>
      <dl class="facts">
        <Fact label={labels.state} value={state === "dead" ? t.dead : labels.states[state]} />
        {since !== undefined && <Fact label={labels.since} value={<Age time={since} />} />}
        {dueAt !== undefined && (
          <Fact label={labels.due} value={<Age time={dueAt} isPlanned={state === "delayed"} />} />
        )}
        <Fact label={t.priority} value={priority} />
        <Fact label={labels.failures} value={count(failures)} />
        {state === "running" && (
          <Fact label={t.worker} value={worker ? `${worker.host} (pid ${worker.pid})` : t.gone} />
        )}
      </dl>
      {reason !== undefined && (
        <dl class="facts">
          <Fact label={labels.reason} class="key-in-full" value={<bdi>{reason}</bdi>} />
        </dl>
      )}
      <h3>{labels.value}</h3>
      <ValueView text={value} encoding={encoding} />
    </>
  );
}
