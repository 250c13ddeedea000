// The login dialog. It opens over the current page, so an expired session does not lose the user's work.

import type { JSX, TargetedSubmitEvent } from "preact";
import { logIn, session } from "../lib/api.ts";
import { texts } from "../lib/language.ts";
import { useMutation } from "../lib/use-mutation.ts";
import { Dialog } from "../ui/dialog.tsx";
import { Field } from "../ui/field.tsx";
import { Notice } from "../ui/notice.tsx";

const text = texts({
  en: {
    title: "Log in",
    again: "Your session has expired. Log in again to continue.",
    why: "Authentication is enabled on this cluster. Log in to continue.",
    name: "Username",
    password: "Password",
    submit: "Log in",
    wrong: "Invalid username or password.",
  },
  zh: {
    title: "登录",
    again: "会话已过期。请重新登录以继续。",
    why: "此集群已启用身份认证。请登录以继续。",
    name: "用户名",
    password: "密码",
    submit: "登录",
    wrong: "用户名或密码不正确。",
  },
});

export function LoginDialog(): JSX.Element {
  const { isBusy, error, run } = useMutation();
  const submit = async (event: TargetedSubmitEvent<HTMLFormElement>): Promise<void> => {
    event.preventDefault();
    const fields = new FormData(event.currentTarget);
    await run(() => logIn(String(fields.get("name")), String(fields.get("password"))));
  };
  return (
    <Dialog title={text().title}>
      <form class="stack" onSubmit={(event) => void submit(event)}>
        <p>{session.value?.user === undefined ? text().why : text().again}</p>
        <Field label={text().name}>
          <input name="name" autocomplete="username" defaultValue={session.value?.user ?? ""} required />
        </Field>
        <Field label={text().password}>
          <input name="password" type="password" autocomplete="current-password" required />
        </Field>
        {error !== undefined && (
          <Notice level="problem">{error.code === "LOGIN_FAILED" ? text().wrong : error.message}</Notice>
        )}
        <button type="submit" class="primary" disabled={isBusy}>
          {text().submit}
        </button>
      </form>
    </Dialog>
  );
}
