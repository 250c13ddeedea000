// The list of users, with dialogs for managing their roles and passwords.

import type { JSX, TargetedSubmitEvent } from "preact";
import { useEffect, useState } from "preact/hooks";
import type { RbacRequest, RbacState, User } from "../../../shared/rbac.ts";
import { texts } from "../../lib/language.ts";
import { type Column, DataTable } from "../../ui/data-table.tsx";
import { Dialog } from "../../ui/dialog.tsx";
import { EmptyState } from "../../ui/empty-state.tsx";
import { Field } from "../../ui/field.tsx";
import { ErrorNotice, Notice } from "../../ui/notice.tsx";
import { Badge, Section } from "../../ui/page.tsx";
import { toast } from "../../ui/toasts.tsx";
import { permissionText } from "./permission-text.ts";
import { RbacDialog, useRbacMutation } from "./rbac-dialog.tsx";

const text = texts({
  en: {
    title: "Users",
    list: "Users and permissions",
    add: "New user",
    none: "No users",
    noneHint: "Users authenticate with a username and password, and get their permissions from roles.",
    name: "Username",
    roles: "Roles",
    may: "Permissions",
    nothing: "No permissions; assign a role",
    everything: "Full access, including user and role management",
    manage: "Manage",
    manageTitle: (name: string) => `User ${name}`,
    password: "Password",
    newPassword: "New password",
    newPasswordHint: "Sessions that use the old password must log in again.",
    changePassword: "Change password",
    passwordChanged: "Password changed",
    noRoles: "No roles exist. Create one in the Roles section first.",
    remove: "Delete user",
    removeSure: (name: string) => `Confirm deletion of ${name}`,
    removeHint: "Clients that authenticate as this user will be rejected.",
    rolesHint: "Role changes take effect immediately.",
    create: "Create",
    more: (left: number) => `and ${left} more`,
  },
  zh: {
    title: "用户",
    list: "用户及其权限",
    add: "新建用户",
    none: "暂无用户",
    noneHint: "用户通过用户名和密码进行认证，其权限由角色决定。",
    name: "用户名",
    roles: "角色",
    may: "权限",
    nothing: "暂无权限：请为其分配角色",
    everything: "全部权限，包括用户和角色管理",
    manage: "管理",
    manageTitle: (name: string) => `用户 ${name}`,
    password: "密码",
    newPassword: "新密码",
    newPasswordHint: "使用旧密码登录的用户需要重新登录。",
    changePassword: "修改密码",
    passwordChanged: "密码已更改",
    noRoles: "暂无角色。请先在“角色”中创建。",
    remove: "删除用户",
    removeSure: (name: string) => `确认删除 ${name}`,
    removeHint: "以该用户身份认证的客户端将被拒绝。",
    rolesHint: "角色的授予和撤销立即生效。",
    create: "创建",
    more: (left: number) => `另有 ${left} 项`,
  },
});

export interface RbacSectionProps {
  readonly rbac: RbacState;
  readonly canEdit: boolean;
  onChanged(): void;
}

export function UsersSection({ rbac, canEdit, onChanged }: RbacSectionProps): JSX.Element {
  const [isAdding, setAdding] = useState(false);
  const [managed, setManaged] = useState<string>();
  const user = rbac.users.find(({ name }) => name === managed);
  const columns: readonly Column<User>[] = [
    { title: text().name, cell: ({ name }) => name },
    { title: text().may, cell: ({ roles }) => <PermissionList rbac={rbac} roles={roles} /> },
    {
      title: text().roles,
      isMinor: true,
      cell: ({ roles }) => (
        <span class="row">
          {roles.map((role) => (
            <Badge key={role}>{role}</Badge>
          ))}
        </span>
      ),
    },
    {
      title: text().manage,
      isAction: true,
      isOmitted: !canEdit,
      cell: ({ name }) => (
        <button type="button" class="plain" onClick={() => setManaged(name)}>
          {text().manage}
          <span class="hidden"> {name}</span>
        </button>
      ),
    },
  ];
  return (
    <Section
      title={text().title}
      actions={
        canEdit && (
          <button type="button" onClick={() => setAdding(true)}>
            {text().add}
          </button>
        )
      }
    >
      <DataTable
        caption={text().list}
        columns={columns}
        rows={rbac.users}
        empty={<EmptyState title={text().none} hint={text().noneHint} command="quorate user add NAME" />}
        keyOf={({ name }) => name}
      />
      {isAdding && <AddUser rbac={rbac} onClose={() => setAdding(false)} onChanged={onChanged} />}
      {user !== undefined && (
        <ManageUser rbac={rbac} user={user} onClose={() => setManaged(undefined)} onChanged={onChanged} />
      )}
    </Section>
  );
}

const maxPermissions = 5;

function PermissionList({ rbac, roles }: { readonly rbac: RbacState; readonly roles: readonly string[] }): JSX.Element {
  if (roles.includes("root")) return <>{text().everything}</>;
  const own = rbac.roles.filter(({ name }) => roles.includes(name));
  const permissions = [...new Set(own.flatMap(({ permissions }) => permissions.map(permissionText)))];
  if (permissions.length === 0) return <span class="quiet">{text().nothing}</span>;
  return (
    <ul class="permissions">
      {permissions.slice(0, maxPermissions).map((right) => (
        <li key={right}>{right}</li>
      ))}
      {permissions.length > maxPermissions && <li>{text().more(permissions.length - maxPermissions)}</li>}
    </ul>
  );
}

interface AddUserProps {
  readonly rbac: RbacState;
  onClose(): void;
  onChanged(): void;
}

function AddUser({ rbac, onClose, onChanged }: AddUserProps): JSX.Element {
  const addUser = (fields: FormData): RbacRequest => ({
    do: "add-user",
    user: String(fields.get("name")),
    password: String(fields.get("password")),
  });
  const done = (): void => {
    onChanged();
    onClose();
  };
  return (
    <RbacDialog
      rbac={rbac}
      title={text().add}
      label={text().create}
      toRequest={addUser}
      onClose={onClose}
      onDone={done}
    >
      <Field label={text().name}>
        <input name="name" required autocomplete="off" />
      </Field>
      <Field label={text().password}>
        <input name="password" type="password" required autocomplete="new-password" />
      </Field>
    </RbacDialog>
  );
}

interface ManageUserProps extends AddUserProps {
  readonly user: User;
}

function ManageUser({ rbac, user, onClose, onChanged }: ManageUserProps): JSX.Element {
  const { isBusy, error, send } = useRbacMutation(rbac);
  const [isConfirmed, setConfirmed] = useState(false);
  const [roles, setRoles] = useState(user.roles);
  // Each response replaces the optimistic state, because others change roles too.
  useEffect(() => setRoles(user.roles), [user]);
  const { name } = user;
  const setPassword = async (event: TargetedSubmitEvent<HTMLFormElement>): Promise<void> => {
    event.preventDefault();
    const form = event.currentTarget;
    const password = String(new FormData(form).get("password"));
    if (!(await send({ do: "change-password", user: name, password }))) return;
    form.reset();
    toast(text().passwordChanged);
  };
  const setRole = async (role: string, isGranted: boolean): Promise<void> => {
    const withRole = (isIn: boolean) => (old: readonly string[]) =>
      isIn ? [...old, role] : old.filter((other) => other !== role);
    // Update optimistically, and roll back if the request fails.
    setRoles(withRole(isGranted));
    const isDone = await send({ do: isGranted ? "grant-role" : "revoke-role", user: name, role });
    if (!isDone) setRoles(withRole(!isGranted));
    onChanged();
  };
  const remove = async (): Promise<void> => {
    if (!isConfirmed) setConfirmed(true);
    else if (await send({ do: "delete-user", user: name })) {
      onChanged();
      onClose();
    }
  };
  return (
    <Dialog title={text().manageTitle(name)} onClose={onClose}>
      <div class="stack">
        <fieldset class="checks">
          <legend>{text().roles}</legend>
          {rbac.roles.length === 0 && <p class="quiet">{text().noRoles}</p>}
          {rbac.roles.map((role) => (
            <label key={role.name}>
              <input
                type="checkbox"
                checked={roles.includes(role.name)}
                disabled={isBusy}
                onChange={({ currentTarget }) => void setRole(role.name, currentTarget.checked)}
              />
              {role.name}
            </label>
          ))}
          <small>{text().rolesHint}</small>
        </fieldset>
        <form class="stack" onSubmit={(event) => void setPassword(event)}>
          {/* Password managers need a username field. */}
          <input name="name" autocomplete="username" value={name} readOnly hidden />
          <Field label={text().newPassword} hint={text().newPasswordHint}>
            <input name="password" type="password" required autocomplete="new-password" />
          </Field>
          <div class="actions">
            <button type="submit" disabled={isBusy}>
              {text().changePassword}
            </button>
          </div>
        </form>
        <ErrorNotice error={error} loadedAtMs={0} />
        {isConfirmed && <Notice level="warning">{text().removeHint}</Notice>}
        <div class="actions">
          <button type="button" class="danger" disabled={isBusy} onClick={() => void remove()}>
            {isConfirmed ? text().removeSure(name) : text().remove}
          </button>
        </div>
      </div>
    </Dialog>
  );
}
