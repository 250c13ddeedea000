import type { JSX } from "preact";
import { texts } from "../lib/language.ts";
import { CopyButton } from "./copy-button.tsx";

const text = texts({ en: { copy: "Copy" }, zh: { copy: "复制" } });

/** A shell command with a copy button. */
export function Command({ children }: { readonly children: string }): JSX.Element {
  return (
    <span class="command">
      <code>{children}</code>
      <CopyButton text={children} class="plain">
        {text().copy}
      </CopyButton>
    </span>
  );
}
