import type { ComponentChildren, JSX } from "preact";
import { texts } from "../lib/language.ts";
import { toast } from "./toasts.tsx";

const text = texts({
  en: { copied: "Copied", failed: "Clipboard access was denied" },
  zh: { copied: "已复制", failed: "剪贴板访问被拒绝" },
});

export interface CopyButtonProps {
  /** The text to copy. */
  readonly text: string;
  readonly class?: string;
  readonly children: ComponentChildren;
}

export function CopyButton({ text: copied, children, ...rest }: CopyButtonProps): JSX.Element {
  const copy = async (): Promise<void> => {
    try {
      await navigator.clipboard.writeText(copied);
      toast(text().copied);
    } catch {
      toast(text().failed);
    }
  };
  return (
    <button {...rest} type="button" onClick={() => void copy()}>
      {children}
    </button>
  );
}
