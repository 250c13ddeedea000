import { signal } from "@preact/signals";
import type { ComponentChildren, JSX } from "preact";
import { useEffect, useId, useRef, useState } from "preact/hooks";
import { texts } from "../lib/language.ts";
import { unknownWrites } from "../lib/unknown-writes.ts";
import { pendingMutations } from "../lib/use-mutation.ts";
import { UnknownWrites } from "./unknown-writes.tsx";

const text = texts({
  en: {
    close: "Close",
    cancel: "Cancel",
    waiting: "The request has been sent. Waiting for its result…",
    kept: "To discard what you entered, close the dialog with ×.",
  },
  zh: {
    close: "关闭",
    cancel: "取消",
    waiting: "请求已发送，正在等待结果……",
    kept: "如需放弃已输入的内容，请点击 × 关闭对话框。",
  },
});

/** A modal dialog covers the notices of the shell. */
export const openDialogs = signal(0);

export interface DialogProps {
  readonly title: string;
  /** If omitted, the dialog cannot be dismissed. */
  readonly onClose?: () => void;
  readonly isWide?: boolean;
  readonly children: ComponentChildren;
}

/** The second click of a double click was aimed at what the first has replaced, so it would confirm an unseen step. */
function ignoreRepeatedClick(event: MouseEvent): void {
  if (event.detail <= 1) return;
  event.preventDefault();
  event.stopPropagation();
}

function ignoreHeldEnter(event: KeyboardEvent): void {
  if (event.repeat && event.key === "Enter" && !(event.target instanceof HTMLTextAreaElement)) event.preventDefault();
}

/**
 * A modal dialog. The browser traps the focus inside it and restores the focus on close. While a write is in flight, it
 * can be neither changed nor closed, because that would not stop the write. Escape does not discard typed text.
 */
export function Dialog({ title, onClose, isWide = false, children }: DialogProps): JSX.Element {
  const dialog = useRef<HTMLDialogElement>(null);
  const focused = useRef<HTMLElement>(undefined);
  const hasInput = useRef(false);
  const [isKept, setKept] = useState(false);
  const isBusy = pendingMutations.value > 0;
  const id = useId();
  useEffect(() => {
    const { current } = dialog;
    // Browsers close a dialog on a repeated Escape, even if its `cancel` event is prevented.
    const show = (): void => current?.showModal();
    show();
    current?.addEventListener("close", show);
    openDialogs.value += 1;
    return () => {
      openDialogs.value -= 1;
      current?.removeEventListener("close", show);
      current?.close();
    };
  }, []);
  useEffect(() => {
    // A control loses the focus while it is disabled.
    if (!isBusy && document.activeElement === document.body) focused.current?.focus();
  }, [isBusy]);
  const onCancel = (event: Event): void => {
    // A file input fires this event too, when its picker is dismissed.
    if (event.target !== dialog.current) return;
    event.preventDefault();
    if (isBusy || onClose === undefined) return;
    if (hasInput.current) setKept(true);
    else onClose();
  };
  return (
    <dialog
      ref={dialog}
      class={isWide ? "wide" : undefined}
      aria-labelledby={id}
      onCancel={onCancel}
      onClickCapture={ignoreRepeatedClick}
      onKeyDownCapture={ignoreHeldEnter}
    >
      <header>
        <h2 id={id}>{title}</h2>
        {onClose !== undefined && (
          <button type="button" class="plain" aria-label={text().close} disabled={isBusy} onClick={onClose}>
            ×
          </button>
        )}
      </header>
      <fieldset
        disabled={isBusy}
        onFocusIn={({ target }) => (focused.current = target as HTMLElement)}
        onInput={(event) => (hasInput.current ||= event instanceof InputEvent)}
      >
        {children}
      </fieldset>
      <UnknownWrites />
      {unknownWrites.value.size === 0 && (isBusy || isKept) && (
        <p class="quiet loading" role="status">
          {isBusy ? text().waiting : text().kept}
        </p>
      )}
    </dialog>
  );
}

export interface ConfirmButtonsProps {
  /** The label of the confirm button. */
  readonly label: string;
  readonly kind?: "danger" | "primary";
  readonly disabled?: boolean;
  onConfirm(): Promise<void>;
  onCancel(): void;
}

/** The confirm and cancel buttons of a dialog. */
export function ConfirmButtons({ label, kind, disabled, onConfirm, onCancel }: ConfirmButtonsProps): JSX.Element {
  return (
    <div class="actions">
      <button type="button" class={kind ?? "danger"} disabled={disabled} onClick={() => void onConfirm()}>
        {label}
      </button>
      <button type="button" onClick={onCancel}>
        {text().cancel}
      </button>
    </div>
  );
}
