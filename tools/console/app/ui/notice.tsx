import type { ComponentChildren, JSX } from "preact";
import { useEffect, useRef } from "preact/hooks";
import type { RequestError } from "../lib/api.ts";
import { texts } from "../lib/language.ts";
import { duration, now } from "../lib/time.ts";

export type Level = "good" | "note" | "warning" | "problem";

export interface NoticeProps {
  readonly level: Level;
  readonly children: ComponentChildren;
}

/** A status banner. The `problem` level is an ARIA alert, which screen readers announce immediately. */
export function Notice({ level, children }: NoticeProps): JSX.Element {
  const notice = useRef<HTMLDivElement>(null);
  useEffect(() => {
    // The result of a click in a long dialog may lie beyond its edge.
    if (level === "problem" && notice.current?.closest("dialog")) notice.current.scrollIntoView({ block: "nearest" });
  }, [level]);
  return (
    <div ref={notice} class={`notice ${level}`} role={level === "problem" ? "alert" : "status"}>
      {children}
    </div>
  );
}

/** Says that a result is incomplete, because of a limit or of the user's permissions. */
export function PartialNotice({ children }: { readonly children: ComponentChildren }): JSX.Element {
  return (
    <div class="notice note partial" role="status">
      {children}
    </div>
  );
}

const text = texts({
  en: {
    loading: "Loading…",
    old: (age: string) => `Showing data from ${age} ago: `,
    forbidden: "Permission denied. Ask a user with the root role to grant access.",
  },
  zh: {
    loading: "正在加载……",
    old: (age: string) => `显示的是 ${age}前的数据：`,
    forbidden: "权限不足。请联系拥有 root 角色的用户授权。",
  },
});

export interface ErrorNoticeProps {
  readonly error: RequestError | undefined;
  /** When the displayed data was loaded; 0 if there is none. */
  readonly loadedAtMs: number;
}

/** Shows a request error and the age of the displayed data. Renders nothing if there is no error. */
export function ErrorNotice({ error, loadedAtMs }: ErrorNoticeProps): JSX.Element | null {
  // The login dialog handles this error.
  if (error === undefined || error.code === "LOGIN_REQUIRED") return null;
  return (
    <Notice level={loadedAtMs === 0 ? "problem" : "warning"}>
      {loadedAtMs > 0 && text().old(duration(now.value - loadedAtMs))}
      {error.code === "FORBIDDEN" ? text().forbidden : error.message}
    </Notice>
  );
}

/** Shows a loading indicator until the first response, and request errors after that. */
export function Progress({ error, loadedAtMs }: ErrorNoticeProps): JSX.Element | null {
  if (error !== undefined || loadedAtMs > 0) return <ErrorNotice error={error} loadedAtMs={loadedAtMs} />;
  return (
    <p class="quiet loading" role="status">
      {text().loading}
    </p>
  );
}
