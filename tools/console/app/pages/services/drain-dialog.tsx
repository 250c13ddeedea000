// Confirmation dialog for draining an instance.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { DrainResponse, InstanceRow } from "../../../shared/services.ts";
import { post } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { useMutation } from "../../lib/use-mutation.ts";
import { Dialog } from "../../ui/dialog.tsx";
import { ErrorNotice, Notice } from "../../ui/notice.tsx";
import { toast } from "../../ui/toasts.tsx";
import { TruncatedText } from "../../ui/truncated-text.tsx";

const text = texts({
  en: {
    title: "Drain instance",
    of: "of",
    what: "The instance receives no new requests. Its process keeps running and finishes in-flight work. You can resume it from the console, and it registers again if it restarts.",
    whatPersistent: "The instance receives no new requests until you resume it. Its health checks keep running.",
    whatOthers:
      "This instance was not registered with the Quorate SDK, so it cannot be notified. Its key will be deleted. It cannot be resumed from the console; the application must register it again.",
    last: "This is the last instance. The service will have no available endpoints.",
    confirm: "Drain",
    cancel: "Cancel",
    close: "Close",
    done: (address: string) => `Drained ${address}`,
    results: {
      unconfirmed:
        "The process did not confirm the drain: it is unresponsive, or its SDK version does not support draining. Clients skip the instance until the process rewrites its key. Stop the process to be sure.",
      unsupported: "go-zero registered this instance and would restore its key. Stop its process instead.",
      notFound: "The instance is no longer registered.",
    },
  },
  zh: {
    title: "摘除实例",
    of: "所属服务：",
    what: "实例将不再接收新请求。其进程继续运行并完成处理中的工作。您可以在控制台恢复它；进程重启后也会重新注册。",
    whatPersistent: "恢复之前，该实例不再接收新请求。其健康检查会继续运行。",
    whatOthers:
      "该实例不是通过 Quorate SDK 注册的，因此无法通知它。它的键将被删除，且无法在控制台恢复，必须由应用重新注册。",
    last: "这是最后一个实例。摘除后该服务将没有可用端点。",
    confirm: "摘除",
    cancel: "取消",
    close: "关闭",
    done: (address) => `已摘除 ${address}`,
    results: {
      unconfirmed:
        "进程未确认摘除：它可能无响应，或其 SDK 版本不支持摘除。在该进程重写它的键之前，客户端会跳过此实例。如需确保摘除，请停止该进程。",
      unsupported: "该实例由 go-zero 注册，其键被删除后会立即恢复。请改为停止其进程。",
      notFound: "该实例已不在注册表中。",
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
  const [result, setResult] = useState<"unconfirmed" | "unsupported" | "notFound">();
  const { isBusy, error, run } = useMutation();
  const t = text();
  const drain = async (signal: AbortSignal): Promise<void> => {
    const { result } = await post<DrainResponse>("/instances/drain", { service, key, address, instanceId }, { signal });
    if (result !== "done" && result !== "removed") return setResult(result);
    toast(t.done(address.slice(0, 100)));
    onClose();
  };
  return (
    <Dialog title={t.title} onClose={onClose}>
      <div class="stack">
        <p>
          <strong>
            <TruncatedText>{address}</TruncatedText>
          </strong>{" "}
          {t.of} <TruncatedText>{service}</TruncatedText>
        </p>
        {result === undefined ? (
          <p>{instanceId === undefined ? t.whatOthers : instance.kind === "persistent" ? t.whatPersistent : t.what}</p>
        ) : (
          <Notice level="warning">{t.results[result]}</Notice>
        )}
        {isLast && result === undefined && <Notice level="warning">{t.last}</Notice>}
        <ErrorNotice error={error} loadedAtMs={0} />
        <div class="actions">
          {result === undefined && (
            <button type="button" class="danger" disabled={isBusy} onClick={() => void run(drain)}>
              {t.confirm}
            </button>
          )}
          <button type="button" onClick={onClose}>
            {result === undefined ? t.cancel : t.close}
          </button>
        </div>
      </div>
    </Dialog>
  );
}
