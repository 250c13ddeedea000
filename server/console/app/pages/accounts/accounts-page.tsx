import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { Accounts } from "../../../shared/accounts.ts";
import { session } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { useLoaded } from "../../lib/load.ts";
import { Notice, Progress } from "../../ui/notice.tsx";
import { Page, Section } from "../../ui/page.tsx";
import { RolesSection } from "./roles-section.tsx";
import { permissionText } from "./sentences.ts";
import { SwitchOffDialog, SwitchOnDialog } from "./switch-dialogs.tsx";
import { UsersSection } from "./users-section.tsx";

const text = texts({
  en: {
    title: "Accounts",
    off: "Authentication is disabled. Any client that can reach the cluster can read and write all keys.",
    on: "Authentication is enabled. Clients must authenticate, and their roles determine their permissions.",
    switchOn: "Enable authentication",
    switchOff: "Disable authentication",
    cut: "Some users or roles are not shown because the list is too long.",
    own: (name: string) => `Logged in as ${name}`,
    ownHint: "These are your permissions. Viewing other users requires the root role.",
    none: "You have no permissions. Ask a user with the root role to grant them.",
  },
  zh: {
    title: "访问控制",
    off: "身份认证未启用。任何能连接到集群的客户端都可以读写所有键。",
    on: "身份认证已启用。客户端必须通过认证，其权限由角色决定。",
    switchOn: "启用身份认证",
    switchOff: "禁用身份认证",
    cut: "列表过长，部分用户或角色未显示。",
    own: (name: string) => `当前用户：${name}`,
    ownHint: "以上是您的权限。查看其他用户需要 root 角色。",
    none: "您尚无任何权限。请联系拥有 root 角色的用户授权。",
  },
});

const lookAgainMs = 10_000;

export function AccountsPage(): JSX.Element {
  const { value, error, loadedAtMs, reload } = useLoaded<Accounts>("/accounts", { everyMs: lookAgainMs });
  const [switching, setSwitching] = useState<"on" | "off">();
  const mayChange = session.value!.mayWrite && value?.mayManage === true;
  const close = (): void => {
    setSwitching(undefined);
    reload();
  };
  return (
    <Page
      title={text().title}
      actions={
        mayChange && (
          <button
            type="button"
            class={value.areOn ? "danger" : "primary"}
            onClick={() => setSwitching(value.areOn ? "off" : "on")}
          >
            {value.areOn ? text().switchOff : text().switchOn}
          </button>
        )
      }
    >
      <Progress error={error} loadedAtMs={loadedAtMs} />
      {value?.mayManage === false && <OwnAccount accounts={value} />}
      {value?.mayManage && (
        <>
          <Notice level={value.areOn ? "good" : "warning"}>{value.areOn ? text().on : text().off}</Notice>
          {value.isCut && <Notice level="note">{text().cut}</Notice>}
          <UsersSection accounts={value} mayChange={mayChange} onChanged={reload} />
          <RolesSection accounts={value} mayChange={mayChange} onChanged={reload} />
        </>
      )}
      {switching === "off" && <SwitchOffDialog onClose={close} />}
      {switching === "on" && value !== undefined && <SwitchOnDialog accounts={value} onClose={close} />}
    </Page>
  );
}

function OwnAccount({ accounts: { users, roles } }: { readonly accounts: Accounts }): JSX.Element {
  const permissions = roles.flatMap((role) => role.permissions);
  return (
    <Section title={text().own(users[0]!.name)}>
      {permissions.length === 0 ? (
        <p>{text().none}</p>
      ) : (
        <>
          <ul class="permissions">
            {permissions.map((permission) => (
              <li key={permissionText(permission)}>{permissionText(permission)}</li>
            ))}
          </ul>
          <p class="quiet">{text().ownHint}</p>
        </>
      )}
    </Section>
  );
}
