import type { JSX } from "preact";
import type { DrainResponse, InstanceRequest } from "../../../shared/services.ts";
import { post } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { useMutation } from "../../lib/use-mutation.ts";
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
  const { isBusy, run } = useMutation();
  const { key, address, instanceId } = instance;
  const resume = async (signal: AbortSignal): Promise<void> => {
    const shown = address.slice(0, 100);
    try {
      const { result } = await post<DrainResponse>(
        "/instances/resume",
        { service, key, address, instanceId },
        { signal },
      );
      toast(result === "done" ? text().done(shown) : text().unconfirmed(shown));
    } catch (reason) {
      if (!signal.aborted) toast(reason instanceof Error ? reason.message : String(reason));
    }
  };
  return (
    <button type="button" aria-label={text().resumeOf(address)} disabled={isBusy} onClick={() => void run(resume)}>
      {text().resume}
    </button>
  );
}
