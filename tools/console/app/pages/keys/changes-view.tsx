// Shows live watch events under a prefix, newest first.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { KeyChange, KeyId, WatchUpdate } from "../../../shared/keys.ts";
import { texts } from "../../lib/language.ts";
import { useStream } from "../../lib/load.ts";
import { count } from "../../lib/number.ts";
import { Link } from "../../lib/router.tsx";
import { ago, now } from "../../lib/time.ts";
import { ErrorNotice, Notice } from "../../ui/notice.tsx";
import { Badge, Section } from "../../ui/page.tsx";
import { toKey } from "./urls.ts";

const text = texts({
  en: {
    title: "Live events",
    start: "Watch",
    stop: "Stop watching",
    hint: "Start a watch to see changes to these keys in real time.",
    beginning: "Connecting…",
    unavailable: "The cluster is unavailable. Missed events will appear when it recovers.",
    interrupted: "The watch was interrupted. Some events may be missing.",
    waiting: "No events since the watch started.",
    kinds: { create: "created", update: "updated", delete: "deleted" },
    left: (changes: number) => `Events dropped because of the high write rate: ${count(changes)}`,
  },
  zh: {
    title: "实时事件",
    start: "开始监视",
    stop: "停止监视",
    hint: "开始监视后，可实时查看这些键的变更。",
    beginning: "正在连接……",
    unavailable: "集群不可用。错过的事件将在恢复后显示。",
    interrupted: "监视曾中断，部分事件可能缺失。",
    waiting: "开始监视以来没有事件。",
    kinds: { create: "创建", update: "更新", delete: "删除" },
    left: (changes: number) => `写入速率过高，已丢弃 ${count(changes)} 个事件。`,
  },
});

const maxChanges = 200;

interface SeenChange extends KeyChange {
  /** When the browser received the event. */
  readonly atMs: number;
}

interface Seen {
  readonly changes: readonly SeenChange[];
  readonly left: number;
  /** Number of times the watch has started. A restart does not replay missed events. */
  readonly starts: number;
  readonly isLive: boolean;
}

const nothing: Seen = { changes: [], left: 0, starts: 0, isLive: true };

export function ChangesView({ prefix }: { readonly prefix: KeyId }): JSX.Element {
  const [isOn, setOn] = useState(false);
  const [seen, setSeen] = useState(nothing);
  const path = isOn ? `/keys/changes?${new URLSearchParams({ prefix })}` : undefined;
  const error = useStream<WatchUpdate>(path, {
    onDenied: () => setSeen(nothing),
    onStart: () => setSeen((old) => ({ ...old, starts: old.starts + 1 })),
    onMessage: ({ changes, left, isLive }) => {
      const atMs = Date.now();
      const newest = changes.toReversed().map((change) => ({ ...change, atMs }));
      setSeen((old) => ({
        ...old,
        isLive,
        changes: [...newest, ...old.changes].slice(0, maxChanges),
        left: old.left + left,
      }));
    },
  });
  const toggle = (): void => {
    setOn(!isOn);
    if (!isOn) setSeen(nothing);
  };
  const isComplete = error === undefined && seen.isLive && seen.starts <= 1;
  return (
    <Section
      title={text().title}
      actions={
        <button type="button" onClick={toggle}>
          {isOn ? text().stop : text().start}
        </button>
      }
    >
      {isOn && <ErrorNotice error={error} loadedAtMs={0} />}
      {isOn && !seen.isLive && <Notice level="warning">{text().unavailable}</Notice>}
      {seen.starts > 1 && <Notice level="note">{text().interrupted}</Notice>}
      {seen.changes.length === 0 && !isOn && <p class="quiet">{text().hint}</p>}
      {seen.changes.length === 0 && isOn && isComplete && (
        <p class="quiet">{seen.starts === 0 ? text().beginning : text().waiting}</p>
      )}
      {seen.left > 0 && <p class="quiet">{text().left(seen.left)}</p>}
      {seen.changes.length > 0 && (
        <ol class="changes">
          {seen.changes.map((change) => (
            <li key={`${change.revision} ${change.id}`}>
              <Badge level={change.kind === "delete" ? "warning" : change.kind === "create" ? "good" : "note"}>
                {text().kinds[change.kind]}
              </Badge>
              <Link to={toKey(change.id)}>{change.name.slice(0, 300)}</Link>
              <span class="value-start">{change.value}</span>
              <small>{ago(Math.max(0, now.value - change.atMs))}</small>
            </li>
          ))}
        </ol>
      )}
    </Section>
  );
}
