import type { ComponentChildren, JSX } from "preact";
import { useEffect, useId, useRef } from "preact/hooks";
import { texts } from "../lib/language.ts";

const text = texts({ en: { close: "Close", cancel: "Cancel" }, zh: { close: "关闭", cancel: "取消" } });

export interface DialogProps {
  readonly title: string;
  /** If omitted, the dialog cannot be dismissed. */
  readonly onClose?: () => void;
  readonly isWide?: boolean;
  readonly children: ComponentChildren;
}

/** A modal dialog. The browser traps the focus inside it and restores the focus on close. */
export function Dialog({ title, onClose, isWide = false, children }: DialogProps): JSX.Element {
  const dialog = useRef<HTMLDialogElement>(null);
  const id = useId();
  useEffect(() => {
    const { current } = dialog;
    current?.showModal();
    return () => current?.close();
  }, []);
  const onCancel = (event: Event): void => {
    event.preventDefault();
    onClose?.();
  };
  return (
    <dialog ref={dialog} class={isWide ? "wide" : undefined} aria-labelledby={id} onCancel={onCancel}>
      <header>
        <h2 id={id}>{title}</h2>
        {onClose !== undefined && (
          <button type="button" class="plain" aria-label={text().close} onClick={onClose}>
            ×
          </button>
        )}
      </header>
      {children}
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
