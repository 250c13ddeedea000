// Controls of the shell: namespace, current user and logout in the header; language and theme in the footer.

import type { JSX } from "preact";
import { logOut, session } from "../lib/api.ts";
import { type Language, language, languages, texts } from "../lib/language.ts";
import { Select } from "../ui/choice.tsx";
import { toast } from "../ui/toasts.tsx";
import { TruncatedText } from "../ui/truncated-text.tsx";
import { theme } from "./preferences.ts";

const text = texts({
  en: {
    language: "Language",
    theme: "Theme",
    themes: { system: "System", light: "Light", dark: "Dark" },
    namespace: "Namespace",
    namespaceHint:
      "Keys, services and locks are relative to this prefix. Members, leases and users belong to the whole cluster",
    readOnly: "Read-only",
    readOnlyHint: "Start the console with --write, or its member with --console-write, to enable editing",
    logOut: "Log out",
  },
  zh: {
    language: "语言",
    theme: "主题",
    themes: { system: "跟随系统", light: "浅色", dark: "深色" },
    namespace: "命名空间",
    namespaceHint: "键、服务和锁都相对于此前缀。成员、租约和用户属于整个集群",
    readOnly: "只读",
    readOnlyHint: "使用 --write 启动控制台，或使用 --console-write 启动其成员，以启用编辑",
    logOut: "退出登录",
  },
});

export function HeaderControls(): JSX.Element {
  const state = session.value;
  return (
    <div class="account">
      {state?.namespace !== undefined && (
        <span class="badge" title={text().namespaceHint}>
          {text().namespace} <TruncatedText>{state.namespace}</TruncatedText>
        </span>
      )}
      {state?.user !== undefined && (
        <>
          <strong title={state.user}>{state.user}</strong>
          <button type="button" onClick={() => void logOut().catch((error: Error) => toast(error.message))}>
            {text().logOut}
          </button>
        </>
      )}
    </div>
  );
}

export function ReadOnlyHint(): JSX.Element | null {
  if (session.value?.canWrite !== false) return null;
  return (
    <p class="quiet read-only">
      <span class="badge">{text().readOnly}</span> {text().readOnlyHint}
    </p>
  );
}

export function FooterControls(): JSX.Element {
  const { themes } = text();
  return (
    <footer class="preferences">
      <select
        aria-label={text().language}
        value={language.value}
        onChange={({ currentTarget }) => {
          language.value = currentTarget.value as Language;
        }}
      >
        {Object.entries(languages).map(([code, name]) => (
          <option key={code} value={code} lang={code}>
            {name}
          </option>
        ))}
      </select>
      <Select label={text().theme} options={themes} value={theme.value} onChange={(next) => (theme.value = next)} />
    </footer>
  );
}
