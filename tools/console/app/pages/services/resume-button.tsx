import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { DrainResponse, InstanceRequest } from "../../../shared/services.ts";
import { post, type RequestError } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { useMutation } from "../../lib/use-mutation.ts";
import { Dialog } from "../../ui/dialog.tsx";
import { ErrorNotice } from "../../ui/notice.tsx";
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
  const { isBusy, error, run } = useMutation();
  const [dismissed, setDismissed] = useState<RequestError>();
  const { key, address, instanceId, revision } = instance;
  const resume = async (signal: AbortSignal): Promise<void> => {
    const shown = address.slice(0, 100);
    const { result } = await post<DrainResponse>(
      "/instances/resume",
      { service, key, address, instanceId, revision },
      { signal },
    );
    toast(result === "done" ? text().done(shown) : text().unconfirmed(shown));
  };
  return (
    <>
      <button type="button" aria-label={text().resumeOf(address)} disabled={isBusy} onClick={() => void run(resume)}>
        {text().resume}
      </button>
      {error !== undefined && error !== dismissed && error.code !== "LOGIN_REQUIRED" && (
        <Dialog title={text().resumeOf(address.slice(0, 100))} onClose={() => setDismissed(error)}>
          <ErrorNotice error={error} loadedAtMs={0} />
        </Dialog>
      )}
    </>
  );
}
