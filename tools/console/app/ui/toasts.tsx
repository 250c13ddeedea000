// Toast notifications that dismiss themselves.
import { signal } from "@preact/signals";
import type { ComponentChildren, JSX } from "preact";
import { onUserGone } from "../lib/api.ts";

const toasts = signal<readonly { readonly id: number; readonly text: string }[]>([]);
const shownMs = 4_000;
let lastId = 0;

onUserGone(() => {
  toasts.value = [];
});

export function toast(text: string): void {
  const id = ++lastId;
  toasts.value = [...toasts.value, { id, text }];
  window.setTimeout(() => {
    toasts.value = toasts.value.filter((other) => other.id !== id);
  }, shownMs);
}

/** `children` are notices that stay. */
export function Toasts({ children }: { readonly children: ComponentChildren }): JSX.Element {
  return (
    <div class="toasts" role="status">
      {toasts.value.map(({ id, text }) => (
        <p key={id}>{text}</p>
      ))}
      {children}
    </div>
  );
}
