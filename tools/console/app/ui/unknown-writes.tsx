import type { JSX } from "preact";
import { texts } from "../lib/language.ts";
import { unknownWrites } from "../lib/unknown-writes.ts";
import { Notice } from "./notice.tsx";

const text = texts({
  en: {
    checking: "The outcome of this change is not known yet. Finding out…",
    hint: "If it was not applied, it is sent again where that is safe.",
    stop: "Stop waiting",
    left: "The outcome of your last change is unknown. Check whether it was applied before you repeat it.",
    dismiss: "Dismiss",
  },
  zh: {
    checking: "此变更的结果尚不明确，正在确认……",
    hint: "如果它尚未生效，将在安全的前提下重新发送。",
    stop: "停止等待",
    left: "上一次变更的结果未知。重试之前，请先检查它是否已生效。",
    dismiss: "知道了",
  },
});

/** A dialog shows this, or else the shell. */
export function UnknownWrites(): JSX.Element {
  const t = text();
  return (
    <div class="unknown-writes">
      {[...unknownWrites.value].map(([id, { reason, end }]) => (
        <Notice key={id} level="warning">
          <p>{reason === undefined ? t.left : `${t.checking} ${t.hint}`}</p>
          {reason !== undefined && <small>{reason}</small>}
          <button type="button" onClick={end}>
            {reason === undefined ? t.dismiss : t.stop}
          </button>
        </Notice>
      ))}
    </div>
  );
}
