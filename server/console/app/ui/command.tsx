import type { JSX } from "preact";
import { texts } from "../lib/language.ts";
import { toast } from "./toasts.tsx";

const text = texts({
  en: { copy: "Copy", copied: "Copied", failed: "Clipboard access was denied" },
  zh: { copy: "复制", copied: "已复制", failed: "剪贴板访问被拒绝" },
});

/** A shell command with a copy button. */
export function Command({ children }: { readonly children: string }): JSX.Element {
  const copy = async (): Promise<void> => {
    try {
      await navigator.clipboard.writeText(children);
      toast(text().copied);
    } catch {
      toast(text().failed);
    }
  };
  return (
    <span class="command">
      <code>{children}</code>
      <button type="button" class="plain" onClick={() => void copy()}>
        {text().copy}
      </button>
    </span>
  );
}
