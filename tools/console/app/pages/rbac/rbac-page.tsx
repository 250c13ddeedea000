import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { RbacState } from "../../../shared/rbac.ts";
import { session } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { useLoaded } from "../../lib/load.ts";
import { Notice, PartialNotice, Progress } from "../../ui/notice.tsx";
import { Page, Section } from "../../ui/page.tsx";
import { DisableAuthDialog, EnableAuthDialog } from "./auth-dialogs.tsx";
import { permissionText } from "./permission-text.ts";
import { RolesSection } from "./roles-section.tsx";
import { UsersSection } from "./users-section.tsx";

const text = texts({
  en: {
    title: "Access control",
    off: "Authentication is disabled. Any client that can reach the cluster can read and write all keys.",
    on: "Authentication is enabled. Clients must authenticate, and their roles determine their permissions.",
    enableAuth: "Enable authentication",
    disableAuth: "Disable authentication",
    cut: "Some users or roles are not shown because the list is too long.",
    own: (name: string) => `Logged in as ${name}`,
    ownHint: "These are your permissions. Viewing other users requires the root role.",
    none: "You have no permissions. Ask a user with the root role to grant them.",
  },
  zh: {
    title: "访问控制",
    off: "身份认证未启用。任何能连接到集群的客户端都可以读写所有键。",
    on: "身份认证已启用。客户端必须通过认证，其权限由角色决定。",
    enableAuth: "启用身份认证",
    disableAuth: "禁用身份认证",
    cut: "列表过长，部分用户或角色未显示。",
    own: (name: string) => `当前用户：${name}`,
    ownHint: "以上是您的权限。查看其他用户需要 root 角色。",
    none: "您尚无任何权限。请联系拥有 root 角色的用户授权。",
  },
});

const refreshMs = 10_000;

export function RbacPage(): JSX.Element {
  const { value, error, loadedAtMs, reload } = useLoaded<RbacState>("/rbac", { intervalMs: refreshMs });
  const [switching, setSwitching] = useState<"on" | "off">();
  const canEdit = session.value!.canWrite && value?.canManage === true;
  const close = (): void => {
    setSwitching(undefined);
    reload();
  };
  return (
    <Page
      title={text().title}
      actions={
        canEdit && (
          <button
            type="button"
            class={value.isAuthEnabled ? "danger" : "primary"}
            onClick={() => setSwitching(value.isAuthEnabled ? "off" : "on")}
          >
            {value.isAuthEnabled ? text().disableAuth : text().enableAuth}
          </button>
        )
      }
    >
      <Progress error={error} loadedAtMs={loadedAtMs} />
      {value?.canManage === false && <OwnPermissions rbac={value} />}
      {value?.canManage && (
        <>
          <Notice level={value.isAuthEnabled ? "good" : "warning"}>
            {value.isAuthEnabled ? text().on : text().off}
          </Notice>
          {value.isTruncated && <PartialNotice>{text().cut}</PartialNotice>}
          <UsersSection rbac={value} canEdit={canEdit} onChanged={reload} />
          <RolesSection rbac={value} canEdit={canEdit} onChanged={reload} />
        </>
      )}
      {switching === "off" && value !== undefined && <DisableAuthDialog rbac={value} onClose={close} />}
      {switching === "on" && value !== undefined && <EnableAuthDialog rbac={value} onClose={close} />}
    </Page>
  );
}

function OwnPermissions({ rbac: { users, roles } }: { readonly rbac: RbacState }): JSX.Element {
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
