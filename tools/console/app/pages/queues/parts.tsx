// What the page of a queue and its dialogs share.
import type { JSX } from "preact";
import type { QueueRow } from "../../../shared/queues.ts";
import { texts } from "../../lib/language.ts";
import { Age } from "../../ui/age.tsx";
import { Notice } from "../../ui/notice.tsx";

export const itemText = texts({
  en: {
    states: { ready: "Ready", delayed: "Delayed", running: "In flight", dead: "Dead letters" },
    id: "ID",
    state: "State",
    since: "Since",
    due: "Due",
    failures: "Failed attempts",
    reason: "Last error",
    value: "Payload",
  },
  zh: {
    states: { ready: "就绪", delayed: "延迟", running: "处理中", dead: "死信" },
    id: "ID",
    state: "状态",
    since: "起始时间",
    due: "到期时间",
    failures: "失败次数",
    reason: "最近的错误",
    value: "内容",
  },
});

const text = texts({ en: { paused: "Paused by" }, zh: { paused: "已暂停，操作者：" } });

export function PauseNotice({ pause }: { readonly pause: NonNullable<QueueRow["pause"]> }): JSX.Element {
  const { by, at, reason } = pause;
  return (
    <Notice level="warning">
      <p>
        {text().paused} <bdi>{by}</bdi>, <Age time={at ?? ""} />
        {reason !== undefined && <bdi>: {reason}</bdi>}
      </p>
    </Notice>
  );
}
