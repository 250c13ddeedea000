// Confirmation dialog for a forced release. Lists the other keys that revoking the lease would delete.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { ContenderInfo, ReleaseRequest } from "../../../shared/coordination.ts";
import type { LeaseView } from "../../../shared/leases.ts";
import { texts } from "../../lib/language.ts";
import { useLoaded } from "../../lib/load.ts";
import { count } from "../../lib/number.ts";
import { pathTo } from "../../lib/router.tsx";
import { useMutation } from "../../lib/use-mutation.ts";
import { ConfirmButtons, Dialog } from "../../ui/dialog.tsx";
import { ErrorNotice, Notice } from "../../ui/notice.tsx";
import { toast } from "../../ui/toasts.tsx";
import { KeyList } from "../leases/key-list.tsx";
import { OwnerHint } from "../leases/owner-hint.tsx";
import { ContenderName } from "./contender.tsx";

const text = texts({
  en: {
    title: "Force release",
    danger:
      "The holder may still be running. The next waiter acquires the lock immediately, so both may act as the holder.",
    scope: "Scope",
    key: (name: string) => `Release only ${name}`,
    keyHint: "The holder is notified immediately that it lost the lock. Its other keys are not affected.",
    keyHintOthers:
      "The console cannot tell which library this client uses. The Quorate SDK notices the release at once; others may never notice it.",
    lease: "Revoke the holder's lease",
    leaseHint: (n: string) => `Also deletes the other keys attached to the lease (${n}).`,
    leaseAlone: "No other keys are attached to the lease.",
    leaseHidden: "Also deletes all keys attached to the lease, including keys that you cannot read.",
    confirm: "Release",
    done: "Released",
  },
  zh: {
    title: "强制释放",
    danger: "持有者可能仍在运行。下一个等待者会立即获得锁，两者可能同时以持有者身份工作。",
    scope: "范围",
    key: (name) => `仅释放 ${name}`,
    keyHint: "持有者会立即收到锁丢失的通知，其他键不受影响。",
    keyHintOthers: "控制台无法判断该客户端使用的库。Quorate SDK 会立即察觉释放，其他库则可能无法察觉。",
    lease: "撤销持有者的租约",
    leaseHint: (n) => `同时删除绑定到该租约的其他键（${n} 个）。`,
    leaseAlone: "没有其他键绑定到该租约。",
    leaseHidden: "同时删除绑定到该租约的所有键，包括您无权读取的键。",
    confirm: "释放",
    done: "已释放",
  },
});

export interface ReleaseDialogProps {
  readonly name: string;
  readonly contender: ContenderInfo;
  readonly onClose: () => void;
}

export function ReleaseDialog({ name, contender, onClose }: ReleaseDialogProps): JSX.Element {
  const { key, token, leaseId, host } = contender;
  const hasLease = contender.ttlMs !== undefined;
  const lease = useLoaded<LeaseView>(hasLease ? pathTo("leases", leaseId) : undefined);
  // Only the Quorate recipes store holder metadata, and they always watch their lock key. Their elections store none.
  const isWatching = host !== undefined;
  const [scope, setScope] = useState<ReleaseRequest["scope"]>("key");
  const { isBusy, error, send } = useMutation();
  const keys = (lease.value?.keys ?? []).filter((other) => other.key !== key);
  // The count is unknown if the user cannot read all attached keys.
  const keyCount = lease.value?.keyCount === undefined ? undefined : lease.value.keyCount - 1;
  const t = text();
  const release = async (): Promise<void> => {
    const request: ReleaseRequest = { key, token, leaseId, scope };
    if (!(await send("/coordination/release", request))) return;
    toast(t.done);
    onClose();
  };
  return (
    <Dialog title={t.title} onClose={onClose}>
      <div class="stack">
        <div>
          <ContenderName contender={contender} />
        </div>
        <Notice level="warning">{t.danger}</Notice>
        <fieldset class="options">
          <legend>{t.scope}</legend>
          <label>
            <input type="radio" name="scope" checked={scope === "key"} onChange={() => setScope("key")} />
            <span>
              {t.key(name.length > 60 ? `${name.slice(0, 60)}…` : name)}
              <small>{isWatching ? t.keyHint : t.keyHintOthers}</small>
            </span>
          </label>
          {hasLease && (
            <label>
              <input type="radio" name="scope" checked={scope === "lease"} onChange={() => setScope("lease")} />
              <span>
                {t.lease}
                <small>
                  {keyCount === undefined
                    ? t.leaseHidden
                    : keyCount === 0
                      ? t.leaseAlone
                      : t.leaseHint(count(keyCount))}
                </small>
              </span>
            </label>
          )}
        </fieldset>
        {scope === "lease" && lease.value !== undefined && <KeyList lease={{ ...lease.value, keys, keyCount }} />}
        <ErrorNotice error={lease.error ?? error} loadedAtMs={0} />
        {scope === "lease" && error?.code === "FORBIDDEN" && <OwnerHint />}
        <ConfirmButtons
          label={t.confirm}
          disabled={isBusy || (hasLease && !lease.value)}
          onConfirm={release}
          onCancel={onClose}
        />
      </div>
    </Dialog>
  );
}
