// Takes an instance off the list, after a word on what that means for it.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { InstanceOrder, InstanceRow, OrderAnswer } from "../../../shared/services.ts";
import { post, type RequestError, toRequestError } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { Dialog } from "../../ui/dialog.tsx";
import { Notice, Trouble } from "../../ui/notice.tsx";
import { toast } from "../../ui/toasts.tsx";
import { Word } from "../../ui/truncated-text.tsx";

const text = texts({
  en: {
    title: "Drain an instance",
    of: "of",
    what: "It is taken off the list, so no new calls come. Its process goes on and finishes what it has begun. You can put it back from here; it also comes back when it is started again.",
    whatOthers:
      "Its program does not use the library of Quorate, so it cannot be told. Its key is deleted: it stays away until the program registers it again, and cannot be put back from here.",
    last: "It is the last one. Whoever calls this service will find nobody.",
    confirm: "Drain",
    cancel: "Cancel",
    close: "Close",
    done: (address: string) => `${address} is off the list`,
    results: {
      unconfirmed:
        "Its process did not answer: it stands still, or uses a version of the library that does not know how to drain. Callers pass it over all the same, until the process writes its key again. To be sure, stop it.",
      notFound: "It has left already.",
    },
  },
  zh: {
    title: "摘除实例",
    of: "所属服务：",
    what: "实例将从列表中移除，不再接收新的调用。其进程会继续运行并完成已开始的工作。您可以在此处将其恢复；重新启动后它也会自动恢复。",
    whatOthers:
      "该程序没有使用 Quorate 的客户端库，因此无法通知它。它的键将被删除：在程序重新注册之前不会再出现，也无法在此处恢复。",
    last: "这是最后一个实例。摘除后，此服务的调用方将找不到任何实例。",
    confirm: "摘除",
    cancel: "取消",
    close: "关闭",
    done: (address) => `${address} 已从列表中移除`,
    results: {
      unconfirmed:
        "其进程没有响应：可能已停滞，或者使用的客户端库版本不支持摘除。在该进程重新写入它的键之前，调用方仍会跳过它。如需确保，请停止该进程。",
      notFound: "该实例已经离开。",
    },
  },
});

export interface DrainDialogProps {
  readonly service: string;
  readonly instance: InstanceRow;
  readonly isLast: boolean;
  readonly onClose: () => void;
}

export function DrainDialog({ service, instance, isLast, onClose }: DrainDialogProps): JSX.Element {
  const { key, address, instanceId } = instance;
  const [state, setState] = useState<{ readonly result?: "unconfirmed" | "notFound"; readonly error?: RequestError }>(
    {},
  );
  const [isBusy, setBusy] = useState(false);
  const t = text();
  const drain = async (): Promise<void> => {
    setBusy(true);
    setState({});
    try {
      const order: InstanceOrder = { key, address, ...(instanceId === undefined ? {} : { instanceId }) };
      const { result } = await post<OrderAnswer>("/service-orders/drain", { service, ...order });
      if (result === "unconfirmed" || result === "notFound") setState({ result });
      else {
        toast(t.done(address.slice(0, 100)));
        onClose();
      }
    } catch (reason) {
      setState({ error: toRequestError(reason) });
    } finally {
      setBusy(false);
    }
  };
  return (
    <Dialog title={t.title} onClose={onClose}>
      <div class="stack">
        <p>
          <strong>
            <Word>{address}</Word>
          </strong>{" "}
          {t.of} <Word>{service}</Word>
        </p>
        {state.result === undefined ? (
          <p>{instanceId === undefined ? t.whatOthers : t.what}</p>
        ) : (
          <Notice level="warning">{t.results[state.result]}</Notice>
        )}
        {isLast && state.result === undefined && <Notice level="warning">{t.last}</Notice>}
        <Trouble error={state.error} loadedAtMs={0} />
        <div class="actions">
          {state.result === undefined && (
            <button type="button" class="danger" disabled={isBusy} onClick={() => void drain()}>
              {t.confirm}
            </button>
          )}
          <button type="button" onClick={onClose}>
            {state.result === undefined ? t.cancel : t.close}
          </button>
        </div>
      </div>
    </Dialog>
  );
}
