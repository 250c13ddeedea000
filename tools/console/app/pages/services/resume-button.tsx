import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { DrainResponse, InstanceRequest } from "../../../shared/services.ts";
import { post } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { toast } from "../../ui/toasts.tsx";

const text = texts({
  en: {
    resume: "Resume",
    resumeOf: (address: string) => `Resume ${address}`,
    done: (address: string) => `Resumed ${address}`,
    unconfirmed: (address: string) =>
      `${address} did not respond. If it has exited, it registers again when it restarts.`,
  },
  zh: {
    resume: "恢复",
    resumeOf: (address) => `恢复 ${address}`,
    done: (address) => `已恢复 ${address}`,
    unconfirmed: (address) => `${address} 没有响应：进程可能已结束，重新启动后会自动注册`,
  },
});

export interface ResumeButtonProps {
  readonly service: string;
  readonly instance: InstanceRequest;
}

/** Button that re-registers a drained instance. */
export function ResumeButton({ service, instance }: ResumeButtonProps): JSX.Element {
  const [isBusy, setBusy] = useState(false);
  const { key, address, instanceId } = instance;
  const resume = async (): Promise<void> => {
    setBusy(true);
    const shown = address.slice(0, 100);
    try {
      const { result } = await post<DrainResponse>("/instances/resume", { service, key, address, instanceId });
      toast(result === "done" ? text().done(shown) : text().unconfirmed(shown));
    } catch (reason) {
      toast(reason instanceof Error ? reason.message : String(reason));
    } finally {
      setBusy(false);
    }
  };
  return (
    <button type="button" aria-label={text().resumeOf(address)} disabled={isBusy} onClick={() => void resume()}>
      {text().resume}
    </button>
  );
}
