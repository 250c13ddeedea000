import type { JSX } from "preact";
import type { LeaseView } from "../../../shared/leases.ts";
import { texts } from "../../lib/language.ts";
import { useLoaded } from "../../lib/load.ts";
import { count } from "../../lib/number.ts";
import { pathTo } from "../../lib/router.tsx";
import { useSending } from "../../lib/use-mutation.ts";
import { Dialog } from "../../ui/dialog.tsx";
import { Notice, Trouble } from "../../ui/notice.tsx";
import { toast } from "../../ui/toasts.tsx";
import { KeyList } from "./key-list.tsx";

const text = texts({
  en: {
    title: (id: string) => `Revoke lease ${id}?`,
    keys: (some: string) => `Keys that are deleted at once: ${some}. Whoever relies on them loses what they stand for.`,
    none: "No key hangs on it.",
    hidden: "Its keys are deleted at once. Your account may not read all of them, so they cannot be named here.",
    revoke: "Revoke the lease",
    cancel: "Keep it",
    done: "The lease is revoked",
  },
  zh: {
    title: (id) => `撤销租约 ${id}？`,
    keys: (some) => `将立即删除的键：${some} 个。依赖这些键的程序会失去它们所代表的内容。`,
    none: "没有键附属于此租约。",
    hidden: "附属于它的键将立即删除。您的账户无权读取其中全部，因此无法在此列出。",
    revoke: "撤销租约",
    cancel: "保留",
    done: "租约已撤销",
  },
});

export interface RevokeDialogProps {
  readonly id: string;
  onClose(isDone: boolean): void;
}

export function RevokeDialog({ id, onClose }: RevokeDialogProps): JSX.Element {
  const { value: lease, error: loadError } = useLoaded<LeaseView>(pathTo("leases", id));
  const { isBusy, error, send } = useSending();
  const revoke = async (): Promise<void> => {
    if (!(await send(pathTo("leases", id, "revoke"), {}))) return;
    toast(text().done);
    onClose(true);
  };
  return (
    <Dialog title={text().title(id)} onClose={() => onClose(false)}>
      <div class="stack">
        <Trouble error={loadError} loadedAtMs={0} />
        {lease !== undefined && (
          <>
            <p>
              {lease.keyCount === undefined
                ? text().hidden
                : lease.keyCount === 0
                  ? text().none
                  : text().keys(count(lease.keyCount))}
            </p>
            <KeyList lease={lease} />
          </>
        )}
        {error !== undefined && <Notice level="problem">{error.message}</Notice>}
        <div class="row">
          <button type="button" class="danger" disabled={lease === undefined || isBusy} onClick={() => void revoke()}>
            {text().revoke}
          </button>
          <button type="button" onClick={() => onClose(false)}>
            {text().cancel}
          </button>
        </div>
      </div>
    </Dialog>
  );
}
