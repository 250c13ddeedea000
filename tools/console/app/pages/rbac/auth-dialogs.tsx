// Confirmation dialogs for enabling and disabling authentication.

import type { JSX, TargetedSubmitEvent } from "preact";
import { useState } from "preact/hooks";
import type { RbacState } from "../../../shared/rbac.ts";
import { loadSession, logIn, RequestError } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { ConfirmButtons, Dialog } from "../../ui/dialog.tsx";
import { Field } from "../../ui/field.tsx";
import { ErrorNotice, Notice } from "../../ui/notice.tsx";
import { useRbacMutation } from "./rbac-dialog.tsx";

const text = texts({
  en: {
    onTitle: "Enable authentication",
    on: "Enable",
    steps: [
      "The root user is created with the password below and has full access.",
      "The cluster then rejects unauthenticated requests.",
      "You are logged in to the console as root.",
    ],
    connected:
      "Clients that are connected without credentials will be rejected on their next request, and their watches will be canceled. If they cannot renew their leases, the leases expire and the attached keys are deleted. Create users and roles and configure your clients with credentials first.",
    noUsers: "No application users exist yet.",
    rootExists: "The root user already exists. Its password will be replaced.",
    password: "Root password",
    passwordHint: "Store it securely. It is required to manage users and roles.",
    repeat: "Confirm password",
    differ: "The passwords do not match.",
    sure: "I understand that clients without credentials will be rejected",
    offTitle: "Disable authentication?",
    offHint:
      "Any client that can reach the cluster will be able to read and write all keys without credentials. Users and roles are preserved.",
    off: "Disable",
  },
  zh: {
    onTitle: "启用身份认证",
    on: "启用",
    steps: [
      "使用下面的密码创建 root 用户，该用户拥有全部权限。",
      "此后，集群将拒绝未经认证的请求。",
      "您将以 root 身份登录控制台。",
    ],
    connected:
      "未配置凭据的客户端将在下一次请求时被拒绝，其监视也会被取消。无法续约的租约将过期，绑定的键随之删除。请先创建用户和角色，并为客户端配置凭据。",
    noUsers: "尚未创建应用用户。",
    rootExists: "用户 root 已存在。下面的密码将替换其现有密码。",
    password: "root 密码",
    passwordHint: "请妥善保管。管理用户和角色需要此密码。",
    repeat: "确认密码",
    differ: "两次输入的密码不一致。",
    sure: "我已了解未配置凭据的客户端将被拒绝",
    offTitle: "禁用身份认证？",
    offHint: "禁用后，任何能连接到集群的客户端无需凭据即可读写所有键。用户和角色会保留。",
    off: "禁用",
  },
});

export interface AuthDialogProps {
  readonly rbac: RbacState;
  onClose(): void;
}

export function EnableAuthDialog({ rbac, onClose }: AuthDialogProps): JSX.Element {
  const { isBusy, error, send } = useRbacMutation(rbac);
  const [problem, setProblem] = useState<string>();
  const others = rbac.users.filter(({ name }) => name !== "root");
  const submit = async (event: TargetedSubmitEvent<HTMLFormElement>): Promise<void> => {
    event.preventDefault();
    const fields = new FormData(event.currentTarget);
    const password = String(fields.get("password"));
    const isSame = password === fields.get("repeat");
    setProblem(isSame ? undefined : text().differ);
    if (!isSame || !(await send({ do: "enable-auth", password }, { endsSession: true }))) return;
    try {
      await logIn("root", password);
      onClose();
    } catch (reason) {
      // Auth is enabled but the login failed. The next request opens the login dialog.
      setProblem(reason instanceof RequestError ? reason.message : String(reason));
    }
  };
  return (
    <Dialog title={text().onTitle} onClose={onClose} isWide>
      <form class="stack" onSubmit={(event) => void submit(event)}>
        <ol class="steps">
          {text().steps.map((step) => (
            <li key={step}>{step}</li>
          ))}
        </ol>
        <Notice level="warning">
          {others.length === 0 && `${text().noUsers} `}
          {text().connected}
        </Notice>
        {others.length < rbac.users.length && <Notice level="note">{text().rootExists}</Notice>}
        {/* Password managers need a username field. */}
        <input name="name" autocomplete="username" value="root" readOnly hidden />
        <Field label={text().password} hint={text().passwordHint}>
          <input name="password" type="password" required autocomplete="new-password" />
        </Field>
        <Field label={text().repeat}>
          <input name="repeat" type="password" required autocomplete="new-password" />
        </Field>
        <label class="check">
          <input type="checkbox" required />
          {text().sure}
        </label>
        {problem !== undefined && <Notice level="problem">{problem}</Notice>}
        <ErrorNotice error={error} loadedAtMs={0} />
        <div class="actions">
          <button type="submit" class="primary" disabled={isBusy}>
            {text().on}
          </button>
        </div>
      </form>
    </Dialog>
  );
}

export function DisableAuthDialog({ rbac, onClose }: AuthDialogProps): JSX.Element {
  const { isBusy, error, send } = useRbacMutation(rbac);
  const disableAuth = async (): Promise<void> => {
    if (!(await send({ do: "disable-auth" }))) return;
    await loadSession();
    onClose();
  };
  return (
    <Dialog title={text().offTitle} onClose={onClose}>
      <div class="stack">
        <p>{text().offHint}</p>
        <ErrorNotice error={error} loadedAtMs={0} />
        <ConfirmButtons label={text().off} disabled={isBusy} onConfirm={disableAuth} onCancel={onClose} />
      </div>
    </Dialog>
  );
}
