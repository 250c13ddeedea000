// Asks before a value that is valid JSON is replaced by one that is not.
import type { JSX } from "preact";
import { useMemo, useState } from "preact/hooks";
import { texts } from "../../lib/language.ts";
import { Notice } from "../../ui/notice.tsx";

const text = texts({
  en: {
    broken: (cause: string) => `The current value is valid JSON, and the new one is not: ${cause}`,
    accept: "Write it although it is not JSON",
  },
  zh: { broken: (cause) => `当前值是有效的 JSON，而新值不是：${cause}`, accept: "即使不是 JSON 也写入" },
});

function syntaxErrorIn(value: string): string | undefined {
  try {
    JSON.parse(value);
    return undefined;
  } catch (error) {
    return (error as SyntaxError).message;
  }
}

/** The write must wait while `isBlocked`. `question` lets the user allow it. */
export function useJsonCheck(before: string, after: string): { isBlocked: boolean; question: JSX.Element | false } {
  const cause = useMemo(
    () => (syntaxErrorIn(before) === undefined ? syntaxErrorIn(after) : undefined),
    [before, after],
  );
  const [isAccepted, setAccepted] = useState(false);
  const question = cause !== undefined && (
    <>
      <Notice level="warning">{text().broken(cause)}</Notice>
      <label class="check">
        <input type="checkbox" checked={isAccepted} onChange={() => setAccepted(!isAccepted)} />
        {text().accept}
      </label>
    </>
  );
  return { isBlocked: cause !== undefined && !isAccepted, question };
}
