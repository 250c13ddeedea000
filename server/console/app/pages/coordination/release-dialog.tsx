// Takes something away from its holder, after a look at what else that ends.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { Party, ReleaseRequest } from "../../../shared/coordination.ts";
import type { LeaseView } from "../../../shared/leases.ts";
import { texts } from "../../lib/language.ts";
import { useLoaded } from "../../lib/load.ts";
import { count } from "../../lib/number.ts";
import { pathTo } from "../../lib/router.tsx";
import { useSending } from "../../lib/use-mutation.ts";
import { Dialog } from "../../ui/dialog.tsx";
import { Notice, Trouble } from "../../ui/notice.tsx";
import { toast } from "../../ui/toasts.tsx";
import { KeyList } from "../leases/key-list.tsx";
import { Who } from "./party.tsx";

const text = texts({
  en: {
    title: "Release by force",
    danger: "Its holder may still be at work. The next one gets it at once, and both may believe that it is theirs.",
    scope: "What to end",
    key: (name: string) => `Only ${name}`,
    keyHint: "Its holder hears at once that it has lost it. Everything else that it has stays.",
    keyHintOthers: "This program is not known to watch its key, and may never notice.",
    lease: "The whole session, by revoking its lease",
    leaseHint: (n: string) => `Everything that hangs on it goes as well (${n}):`,
    leaseAlone: "Nothing else hangs on it.",
    leaseHidden: "Everything that hangs on it goes as well. Your account may not read all of it.",
    confirm: "Release",
    cancel: "Cancel",
    done: "Released",
  },
  zh: {
    title: "强制释放",
    danger: "持有者可能仍在工作。下一个等待者会立即获得所有权，两者可能都认为自己是持有者。",
    scope: "结束范围",
    key: (name) => `仅 ${name}`,
    keyHint: "持有者会立即得知已失去所有权。它持有的其他内容不受影响。",
    keyHintOthers: "无法确定该程序是否监视自己的键，它可能永远不会察觉。",
    lease: "撤销租约，结束整个会话",
    leaseHint: (n) => `附属于该租约的其他内容也会一并删除（${n} 项）：`,
    leaseAlone: "没有其他内容附属于该租约。",
    leaseHidden: "附属于该租约的所有内容都会一并删除。您的账户无权读取其中全部内容。",
    confirm: "释放",
    cancel: "取消",
    done: "已释放",
  },
});

export interface ReleaseDialogProps {
  readonly name: string;
  readonly party: Party;
  readonly onClose: () => void;
}

export function ReleaseDialog({ name, party, onClose }: ReleaseDialogProps): JSX.Element {
  const { key, token, leaseId, host } = party;
  const lease = useLoaded<LeaseView>(pathTo("leases", leaseId));
  // Whoever says who it is is a recipe of ours, and those watch what they hold.
  const isWatching = host !== undefined;
  const [scope, setScope] = useState<ReleaseRequest["scope"]>(isWatching ? "key" : "lease");
  const { isBusy, error, send } = useSending();
  const keys = (lease.value?.keys ?? []).filter((other) => other.key !== key);
  // Where the person may not read all of them their number is not known.
  const keyCount = lease.value?.keyCount === undefined ? undefined : lease.value.keyCount - 1;
  const t = text();
  const release = async (): Promise<void> => {
    const order: ReleaseRequest = { key, token, leaseId, scope };
    if (!(await send("/coordination/release", order))) return;
    toast(t.done);
    onClose();
  };
  return (
    <Dialog title={t.title} onClose={onClose}>
      <div class="stack">
        <div>
          <Who party={party} />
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
          <label>
            <input type="radio" name="scope" checked={scope === "lease"} onChange={() => setScope("lease")} />
            <span>
              {t.lease}
              <small>
                {keyCount === undefined ? t.leaseHidden : keyCount === 0 ? t.leaseAlone : t.leaseHint(count(keyCount))}
              </small>
            </span>
          </label>
        </fieldset>
        {scope === "lease" && lease.value !== undefined && <KeyList lease={{ ...lease.value, keys, keyCount }} />}
        <Trouble error={lease.error ?? error} loadedAtMs={0} />
        <div class="actions">
          <button
            type="button"
            class="danger"
            disabled={isBusy || lease.value === undefined}
            onClick={() => void release()}
          >
            {t.confirm}
          </button>
          <button type="button" onClick={onClose}>
            {t.cancel}
          </button>
        </div>
      </div>
    </Dialog>
  );
}
