// The application shell: navigation, header controls and the login dialog.
import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { loadSession, type RequestError, reconnectDelay, session, storeChanges, toRequestError } from "../lib/api.ts";
import { texts } from "../lib/language.ts";
import { Link, path } from "../lib/router.tsx";
import { openDialogs } from "../ui/dialog.tsx";
import { EmptyState } from "../ui/empty-state.tsx";
import { Notice } from "../ui/notice.tsx";
import { Toasts } from "../ui/toasts.tsx";
import { UnknownWrites } from "../ui/unknown-writes.tsx";
import { FooterControls, HeaderControls, ReadOnlyHint } from "./header-controls.tsx";
import { LoginDialog } from "./login-dialog.tsx";
import { pages } from "./pages.ts";

const text = texts({
  en: {
    skip: "Skip to content",
    navigation: "Main navigation",
    unknown: "Page not found",
    unknownHint: "Check that the URL is complete.",
    toOverview: "Go to overview",
    unreachable: "The console is unreachable",
    noCluster: "The cluster is unreachable",
    unreachableHint: "Retrying automatically. If the console has stopped, restart it:",
    storeChanged: "The store was restored or replaced. This page has been loaded again.",
  },
  zh: {
    skip: "跳到正文",
    navigation: "主导航",
    unknown: "页面不存在",
    unknownHint: "请检查 URL 是否完整。",
    toOverview: "返回概览",
    unreachable: "无法连接到控制台",
    noCluster: "无法连接到集群",
    unreachableHint: "页面会自动重试。如果控制台已停止，请重新启动：",
    storeChanged: "存储已被恢复或替换，此页面已重新加载。",
  },
});

export function App(): JSX.Element {
  const state = session.value;
  const isKnown = state !== undefined;
  const [error, setError] = useState<RequestError>();
  useEffect(() => {
    if (isKnown) return;
    let isActive = true;
    const load = async (): Promise<void> => {
      for (let attempt = 1; isActive; attempt++) {
        try {
          await loadSession();
          return setError(undefined);
        } catch (reason) {
          setError(toRequestError(reason));
        }
        await reconnectDelay(attempt);
      }
    };
    void load();
    return () => {
      isActive = false;
    };
  }, [isKnown]);

  const [first = "", ...rest] = path.value.split("/").slice(1).map(decoded);
  const entry = pages.find((page) => page.path === (first || pages[0]!.path));
  const title = entry?.title() ?? text().unknown;
  useEffect(() => {
    document.title = `${[...rest.filter((part) => part !== "").slice(-1), title].join(" · ")} — Quorate`;
  }, [title, path.value]);
  const content = useRef<HTMLElement>(null);
  const place = `${first}/${rest.length > 0}`;
  const placeBefore = useRef(place);
  useEffect(() => {
    // Move the focus so that screen readers announce the new page.
    if (placeBefore.current !== place) content.current?.focus({ preventScroll: true });
    placeBefore.current = place;
  }, [place]);

  return (
    <div class="frame">
      <a class="skip" href="#content">
        {text().skip}
      </a>
      <header class="bar">
        <Link to="/overview" class="brand">
          <Logo /> Quorate
        </Link>
        <nav aria-label={text().navigation}>
          {pages.map((page) => (
            <Link key={page.path} to={`/${page.path}`} aria-current={page === entry ? "page" : undefined}>
              {page.title()}
            </Link>
          ))}
        </nav>
        <HeaderControls />
      </header>
      {/* Another user gets new components. After an expiry they are only hidden, so that their user can continue. */}
      <main
        id="content"
        key={state?.user}
        ref={content}
        tabIndex={-1}
        class={state?.isLoginRequired ? "locked" : undefined}
      >
        <ReadOnlyHint />
        <StoreNotice />
        {!isKnown ? (
          <Waiting error={error} />
        ) : state.isLoginRequired && state.user === undefined ? null : entry === undefined ? (
          <EmptyState title={text().unknown} hint={text().unknownHint}>
            <Link to="/overview">{text().toOverview}</Link>
          </EmptyState>
        ) : (
          <entry.page key={storeChanges.value} rest={rest.filter((part) => part !== "")} />
        )}
      </main>
      <FooterControls />
      {state?.isLoginRequired && <LoginDialog />}
      <Toasts>{openDialogs.value === 0 && <UnknownWrites />}</Toasts>
    </div>
  );
}

/** Stays until the user goes to another page. */
function StoreNotice(): JSX.Element | null {
  const [acknowledged, setAcknowledged] = useState(storeChanges.value);
  useEffect(() => setAcknowledged(storeChanges.peek()), [path.value]);
  return storeChanges.value > acknowledged ? <Notice level="warning">{text().storeChanged}</Notice> : null;
}

function Waiting({ error }: { readonly error: RequestError | undefined }): JSX.Element | null {
  if (error === undefined) return null;
  return error.code === "UNREACHABLE" ? (
    <EmptyState title={text().unreachable} hint={text().unreachableHint} command="quorate console" />
  ) : (
    <EmptyState title={text().noCluster} hint={error.message} command="quorate doctor" />
  );
}

function decoded(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

/** The logo: three connected members. */
function Logo(): JSX.Element {
  return (
    <svg class="logo" viewBox="0 0 32 32" width="24" height="24" aria-hidden="true">
      <path d="M16 6.5 6.5 23.5h19Z" fill="none" stroke="currentcolor" stroke-width="2.5" stroke-linejoin="round" />
      <circle cx="16" cy="6.5" r="4.5" fill="currentcolor" />
      <circle cx="6.5" cy="23.5" r="4.5" fill="currentcolor" />
      <circle cx="25.5" cy="23.5" r="4.5" fill="currentcolor" />
    </svg>
  );
}
