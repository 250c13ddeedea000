// Confirmation dialog for restoring an earlier version of a key, with its lease.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { KeyId, KeyVersion, PutRequest } from "../../../shared/keys.ts";
import { texts } from "../../lib/language.ts";
import { useMutation } from "../../lib/use-mutation.ts";
import { ConfirmButtons, Dialog } from "../../ui/dialog.tsx";
import { DiffView } from "../../ui/diff-view.tsx";
import { Notice } from "../../ui/notice.tsx";
import { toast } from "../../ui/toasts.tsx";
import { toEditable } from "./editable.ts";
import { useJsonCheck } from "./use-json-check.tsx";

const text = texts({
  en: {
    title: (revision: number) => `Restore revision ${revision}?`,
    hint: "The key will be set to its value at this revision. Changes:",
    keptLease: (id: string) => `The key keeps its current lease ${id}, and is deleted when that ends.`,
    oldLease: (id: string) => `This version had the lease ${id}. The key is deleted when that ends.`,
    permanent: "Restore it without a lease, so that it never expires",
    leaseGone: "The lease has ended, so the key can be restored only without it.",
    changed: "The key was modified after you opened this dialog. Close it and review the current value.",
    restore: "Restore",
    restored: "Restored",
  },
  zh: {
    title: (revision) => `恢复到修订版本 ${revision}？`,
    hint: "该键将恢复为当时的内容。将要更改的内容如下：",
    keptLease: (id) => `该键保留当前的租约 ${id}，租约结束时将被删除。`,
    oldLease: (id) => `此版本绑定了租约 ${id}，租约结束时该键将被删除。`,
    permanent: "恢复时不绑定租约，使其永不过期",
    leaseGone: "该租约已结束，只能在不绑定租约的情况下恢复此键。",
    changed: "该键在您打开此对话框后已被修改。请关闭对话框并查看当前值。",
    restore: "恢复",
    restored: "已恢复",
  },
});

export type Put = KeyVersion & { readonly kind: "put" };

export interface RestoreDialogProps {
  readonly id: KeyId;
  /** The current version, if the key exists. */
  readonly current: Put | undefined;
  readonly wanted: Put;
  onClose(): void;
  onRestored(): void;
}

export function RestoreDialog({ id, current, wanted, onClose, onRestored }: RestoreDialogProps): JSX.Element {
  const { error, send } = useMutation();
  const [isPermanent, setPermanent] = useState(false);
  const [before, after] = [current === undefined ? "" : toEditable(current.value), toEditable(wanted.value)];
  const json = useJsonCheck(before, after);
  const oldLeaseId = current?.leaseId === undefined ? wanted.leaseId : undefined;
  const isConflict = error?.code === "CONFLICT";
  const t = text();
  const restore = async (): Promise<void> => {
    const leaseId = isPermanent ? undefined : oldLeaseId;
    const request: PutRequest = { key: id, value: wanted.value, revision: current?.revision ?? 0, leaseId };
    if (!(await send("/keys/put", request))) return;
    toast(t.restored);
    onRestored();
  };
  return (
    <Dialog title={t.title(wanted.revision)} onClose={onClose} isWide>
      <div class="stack">
        <p>{t.hint}</p>
        <DiffView label={t.hint} before={before} after={after} />
        {current?.leaseId !== undefined && <Notice level="note">{t.keptLease(current.leaseId)}</Notice>}
        {oldLeaseId !== undefined && (
          <>
            {!isPermanent && <Notice level="note">{t.oldLease(oldLeaseId)}</Notice>}
            <label class="check">
              <input type="checkbox" checked={isPermanent} onChange={() => setPermanent(!isPermanent)} />
              {t.permanent}
            </label>
          </>
        )}
        {json.question}
        {error !== undefined && (
          <Notice level="problem">
            {isConflict ? t.changed : error.code === "NOT_FOUND" ? t.leaseGone : error.message}
          </Notice>
        )}
        <ConfirmButtons
          label={t.restore}
          kind="primary"
          disabled={isConflict || json.isBlocked}
          onConfirm={restore}
          onCancel={onClose}
        />
      </div>
    </Dialog>
  );
}
