import type { JSX } from "preact";
import type { LeaseView } from "../../../shared/leases.ts";
import { texts } from "../../lib/language.ts";
import { useLoaded } from "../../lib/load.ts";
import { count } from "../../lib/number.ts";
import { pathTo } from "../../lib/router.tsx";
import { useMutation } from "../../lib/use-mutation.ts";
import { ConfirmButtons, Dialog } from "../../ui/dialog.tsx";
import { ErrorNotice, Notice } from "../../ui/notice.tsx";
import { toast } from "../../ui/toasts.tsx";
import { KeyList } from "./key-list.tsx";
import { OwnerHint } from "./owner-hint.tsx";

const text = texts({
  en: {
    title: (id: string) => `Revoke lease ${id}?`,
    keys: (some: string) =>
      `Attached keys (${some}) will be deleted immediately, which releases any locks and registrations that they represent.`,
    none: "No keys are attached to this lease.",
    hidden: "All attached keys will be deleted immediately. They are not listed because you cannot read all of them.",
    revoke: "Revoke lease",
    done: "Lease revoked",
  },
  zh: {
    title: (id) => `撤销租约 ${id}？`,
    keys: (some) => `绑定的 ${some} 个键将立即删除，对应的锁和服务注册也会随之释放。`,
    none: "没有键绑定到此租约。",
    hidden: "绑定的键将全部立即删除。您无权读取其中部分键，因此未在此列出。",
    revoke: "撤销租约",
    done: "租约已撤销",
  },
});

export interface RevokeDialogProps {
  readonly id: string;
  onClose(isDone: boolean): void;
}

export function RevokeDialog({ id, onClose }: RevokeDialogProps): JSX.Element {
  const { value: lease, error: loadError, loadedAtMs } = useLoaded<LeaseView>(pathTo("leases", id));
  const { isBusy, error, send } = useMutation();
  const cancel = (): void => onClose(false);
  const revoke = async (): Promise<void> => {
    if (!(await send(pathTo("leases", id, "revoke"), {}))) return;
    toast(text().done);
    onClose(true);
  };
  return (
    <Dialog title={text().title(id)} onClose={cancel}>
      <div class="stack">
        <ErrorNotice error={loadError} loadedAtMs={loadedAtMs} />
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
        {error?.code === "FORBIDDEN" && <OwnerHint />}
        <ConfirmButtons label={text().revoke} disabled={!lease || isBusy} onConfirm={revoke} onCancel={cancel} />
      </div>
    </Dialog>
  );
}
