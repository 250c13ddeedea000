// What happens to the keys of a folder now, newest first.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { ChangeNews, KeyChange, KeyId } from "../../../shared/keys.ts";
import { texts } from "../../lib/language.ts";
import { useLines } from "../../lib/load.ts";
import { count } from "../../lib/number.ts";
import { Link } from "../../lib/router.tsx";
import { duration, now } from "../../lib/time.ts";
import { Notice, Trouble } from "../../ui/notice.tsx";
import { Badge, Section } from "../../ui/page.tsx";
import { toKey } from "./places.ts";

const text = texts({
  en: {
    title: "Changes now",
    start: "Watch",
    stop: "Stop watching",
    hint: "Shows what happens to these keys while you look.",
    beginning: "Waiting for the cluster…",
    away: "The cluster does not answer. What changes meanwhile is shown when it does.",
    interrupted: "Watching was interrupted: what changed meanwhile is missing here.",
    waiting: "Nothing has changed since you began to watch.",
    kinds: { create: "created", update: "written", delete: "deleted" },
    ago: (time: string) => `${time} ago`,
    left: (changes: number) => `${count(changes)} more changes came faster than they can be shown.`,
  },
  zh: {
    title: "实时更改",
    start: "开始监视",
    stop: "停止监视",
    hint: "在您查看时实时显示这些键的变化。",
    beginning: "正在等待集群……",
    away: "集群没有响应。其间的更改将在恢复后显示。",
    interrupted: "监视曾经中断：其间的更改未在此显示。",
    waiting: "开始监视以来没有任何更改。",
    kinds: { create: "创建", update: "写入", delete: "删除" },
    ago: (time: string) => `${time}前`,
    left: (changes: number) => `另有 ${count(changes)} 项更改发生过快，未能显示。`,
  },
});

const changesMax = 200;

interface SeenChange extends KeyChange {
  /** When it came here. */
  readonly atMs: number;
}

interface Seen {
  readonly changes: readonly SeenChange[];
  readonly left: number;
  /** How often the watch has begun. Each begins with what happens from then on. */
  readonly starts: number;
  readonly isLive: boolean;
}

const nothing: Seen = { changes: [], left: 0, starts: 0, isLive: true };

export function ChangesView({ prefix }: { readonly prefix: KeyId }): JSX.Element {
  const [isOn, setOn] = useState(false);
  const [seen, setSeen] = useState(nothing);
  const path = isOn ? `/keys/changes?${new URLSearchParams({ prefix })}` : undefined;
  const error = useLines<ChangeNews>(path, {
    onStart: () => setSeen((old) => ({ ...old, starts: old.starts + 1 })),
    onLine: ({ changes, left, isLive }) => {
      const atMs = Date.now();
      const newest = changes.toReversed().map((change) => ({ ...change, atMs }));
      setSeen((old) => ({
        ...old,
        isLive,
        changes: [...newest, ...old.changes].slice(0, changesMax),
        left: old.left + left,
      }));
    },
  });
  const toggle = (): void => {
    setOn(!isOn);
    if (!isOn) setSeen(nothing);
  };
  const isWhole = error === undefined && seen.isLive && seen.starts <= 1;
  return (
    <Section
      title={text().title}
      actions={
        <button type="button" onClick={toggle}>
          {isOn ? text().stop : text().start}
        </button>
      }
    >
      {isOn && <Trouble error={error} loadedAtMs={0} />}
      {isOn && !seen.isLive && <Notice level="warning">{text().away}</Notice>}
      {seen.starts > 1 && <Notice level="note">{text().interrupted}</Notice>}
      {seen.changes.length === 0 && !isOn && <p class="quiet">{text().hint}</p>}
      {seen.changes.length === 0 && isOn && isWhole && (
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
              <small>{text().ago(duration(Math.max(0, now.value - change.atMs)))}</small>
            </li>
          ))}
        </ol>
      )}
    </Section>
  );
}
