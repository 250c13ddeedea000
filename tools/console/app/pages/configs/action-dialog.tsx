// Confirmation dialog for promoting a canary, withdrawing a rollout and restoring an earlier release.
import type { JSX, TargetedSubmitEvent } from "preact";
import { useState } from "preact/hooks";
import type { PromoteRequest, RollbackRequest } from "../../../shared/configs.ts";
import { texts } from "../../lib/language.ts";
import { useMutation } from "../../lib/use-mutation.ts";
import { Choice } from "../../ui/choice.tsx";
import { Dialog } from "../../ui/dialog.tsx";
import { Field } from "../../ui/field.tsx";
import { ErrorNotice } from "../../ui/notice.tsx";
import { toast } from "../../ui/toasts.tsx";
import { VersionDiff } from "./parts.tsx";

const text = texts({
  en: {
    promote: {
      title: (version: number) => `Promote version ${version}`,
      effect: "All instances receive these changes.",
      confirm: "Promote",
      done: "Promoted",
    },
    withdraw: {
      title: (version: number) => `Roll back version ${version}`,
      effect: "The instances that received this version return to the previous values.",
      target: (version: number) => `This restores the values of version ${version}.`,
      confirm: "Roll back",
      done: "Rolled back",
    },
    restore: {
      title: (version: number) => `Restore version ${version}`,
      effect: "All instances receive these changes, as a new version.",
      confirm: "Restore",
      done: "Restored",
    },
    reason: "Reason",
    secrets: "Secrets have changed since that version",
    decisions: { keep: "Keep the present secrets", restore: "Restore the old secrets" },
    cancel: "Cancel",
  },
  zh: {
    promote: {
      title: (version) => `全量发布版本 ${version}`,
      effect: "所有实例都会收到这些变更。",
      confirm: "全量发布",
      done: "已全量发布",
    },
    withdraw: {
      title: (version) => `回滚版本 ${version}`,
      effect: "已收到此版本的实例会恢复为之前的值。",
      target: (version) => `将恢复版本 ${version} 的值。`,
      confirm: "回滚",
      done: "已回滚",
    },
    restore: {
      title: (version) => `恢复版本 ${version}`,
      effect: "这些变更会作为新版本发布给所有实例。",
      confirm: "恢复",
      done: "已恢复",
    },
    reason: "原因",
    secrets: "机密在该版本之后已更改",
    decisions: { keep: "保留当前机密", restore: "恢复旧机密" },
    cancel: "取消",
  },
});

type Decision = "keep" | "restore";

export interface Action {
  readonly kind: "promote" | "withdraw" | "restore";
  readonly version: number;
  /** The stable version when the user chose the action. */
  readonly stableVersion: number;
  /** The version whose values a withdrawal restores, if there is one. */
  readonly previousVersion?: number | undefined;
}

export interface ActionDialogProps {
  readonly name: string;
  readonly action: Action;
  onClose(): void;
}

export function ActionDialog({ name, action, onClose }: ActionDialogProps): JSX.Element {
  const { kind, version, stableVersion, previousVersion } = action;
  const [message, setMessage] = useState("");
  const { isBusy, error, send } = useMutation();
  const [secrets, setSecrets] = useState<Decision>();
  // Only the server can compare the secrets, so the choice appears once it has rejected a request without one.
  const needsDecision = secrets !== undefined || (error?.message.includes("`keepSecrets`") ?? false);
  const t = text();
  const submit = async (event: TargetedSubmitEvent<HTMLFormElement>): Promise<void> => {
    event.preventDefault();
    const target = kind === "restore" ? { to: version } : { version };
    const isDone = await (kind === "promote"
      ? send("/configs/promote", { name, version } satisfies PromoteRequest)
      : send("/configs/rollback", {
          name,
          message,
          baseVersion: stableVersion,
          target,
          secrets,
        } satisfies RollbackRequest));
    if (!isDone) return;
    toast(t[kind].done);
    onClose();
  };
  return (
    <Dialog title={t[kind].title(version)} onClose={onClose} isWide>
      <form class="stack" onSubmit={(event) => void submit(event)}>
        <p>{t[kind].effect}</p>
        {kind !== "withdraw" && <VersionDiff name={name} from={stableVersion} to={version} />}
        {previousVersion !== undefined && (
          <>
            <p>{t.withdraw.target(previousVersion)}</p>
            <VersionDiff name={name} from={version} to={previousVersion} />
          </>
        )}
        {kind !== "promote" && (
          <Field label={t.reason}>
            <input value={message} onInput={({ currentTarget }) => setMessage(currentTarget.value)} />
          </Field>
        )}
        {needsDecision && (
          <Choice<Decision> label={t.secrets} options={t.decisions} value={secrets} onChange={setSecrets} />
        )}
        <ErrorNotice error={error} loadedAtMs={0} />
        <div class="actions">
          <button type="submit" class={kind === "promote" ? "primary" : "danger"} disabled={isBusy}>
            {t[kind].confirm}
          </button>
          <button type="button" onClick={onClose}>
            {t.cancel}
          </button>
        </div>
      </form>
    </Dialog>
  );
}
