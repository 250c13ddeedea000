// The list of roles, with dialogs for creating and deleting roles and for granting and revoking permissions.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { Access, Permission, RbacRequest, RbacState, Role } from "../../../shared/rbac.ts";
import { texts } from "../../lib/language.ts";
import { Select } from "../../ui/choice.tsx";
import { ConfirmButtons, Dialog } from "../../ui/dialog.tsx";
import { EmptyState } from "../../ui/empty-state.tsx";
import { Field } from "../../ui/field.tsx";
import { ErrorNotice } from "../../ui/notice.tsx";
import { Section } from "../../ui/page.tsx";
import { permissionText } from "./permission-text.ts";
import { RbacDialog, useRbacMutation } from "./rbac-dialog.tsx";
import type { RbacSectionProps } from "./users-section.tsx";

const text = texts({
  en: {
    title: "Roles",
    add: "New role",
    none: "No roles",
    noneHint: "A role grants read or write access to key ranges. Assign roles to users.",
    name: "Name",
    create: "Create",
    grant: "Grant",
    grantTitle: (role: string) => `Grant permission to ${role}`,
    access: "Permission type",
    accessHint: "It is added to what the role has. To reduce access, revoke the permission first.",
    accesses: { read: "Read", write: "Write", readwrite: "Read/write" },
    scope: "Scope",
    reaches: { prefix: "Prefix", key: "Single key", all: "All keys" },
    path: "Key or prefix",
    placeHint: "End the prefix with a slash: /app also matches /application, but /app/ does not.",
    revoke: "Revoke",
    revokeTitle: "Revoke this permission?",
    revokeHint: (role: string, users: readonly string[]) =>
      users.length === 0
        ? `No users have the role ${role}.`
        : `Affected users: ${users.join(", ")}. Their watches on this range are canceled immediately.`,
    remove: "Delete role",
    removeTitle: (role: string) => `Delete role ${role}?`,
    removeHint: (users: readonly string[]) =>
      users.length === 0 ? "No users have this role." : `The role will be revoked from ${users.join(", ")}.`,
    everything: "Full access, including user and role management",
    nothing: "No permissions",
  },
  zh: {
    title: "角色",
    add: "新建角色",
    none: "暂无角色",
    noneHint: "角色用于授予键范围的读写权限，可分配给用户。",
    name: "名称",
    create: "创建",
    grant: "授权",
    grantTitle: (role: string) => `为 ${role} 添加权限`,
    access: "权限类型",
    accessHint: "将在角色现有权限之上添加。如需缩减权限，请先撤销。",
    accesses: { read: "读取", write: "写入", readwrite: "读写" },
    scope: "范围",
    reaches: { prefix: "前缀", key: "单个键", all: "所有键" },
    path: "键或前缀",
    placeHint: "前缀请以斜杠结尾：/app 也会匹配 /application，/app/ 则不会。",
    revoke: "撤销",
    revokeTitle: "撤销这项权限？",
    revokeHint: (role: string, users: readonly string[]) =>
      users.length === 0
        ? `目前没有用户拥有角色 ${role}。`
        : `受影响的用户：${users.join("、")}。他们在该范围上的监视将立即取消。`,
    remove: "删除角色",
    removeTitle: (role: string) => `删除角色 ${role}？`,
    removeHint: (users: readonly string[]) =>
      users.length === 0 ? "没有用户拥有此角色。" : `将从以下用户收回此角色：${users.join("、")}。`,
    everything: "全部权限，包括用户和角色管理",
    nothing: "暂无权限",
  },
});

type PendingAction =
  | { readonly what: "add" }
  | { readonly what: "grant"; readonly role: string }
  | { readonly what: "remove"; readonly role: string }
  | { readonly what: "revoke"; readonly role: string; readonly permission: Permission };

export function RolesSection({ rbac, canEdit, onChanged }: RbacSectionProps): JSX.Element {
  const [pending, setPending] = useState<PendingAction>();
  const close = (): void => setPending(undefined);
  const done = (): void => {
    close();
    onChanged();
  };
  return (
    <Section
      title={text().title}
      actions={
        canEdit && (
          <button type="button" onClick={() => setPending({ what: "add" })}>
            {text().add}
          </button>
        )
      }
    >
      {rbac.roles.length === 0 && (
        <EmptyState title={text().none} hint={text().noneHint} command="quorate role add NAME" />
      )}
      {rbac.roles.map((role) => (
        <RoleEntry key={role.name} role={role} canEdit={canEdit} onAction={setPending} />
      ))}
      {pending?.what === "add" && (
        <RbacDialog
          rbac={rbac}
          title={text().add}
          label={text().create}
          toRequest={addRole}
          onClose={close}
          onDone={done}
        >
          <Field label={text().name}>
            <input name="name" required autocomplete="off" />
          </Field>
        </RbacDialog>
      )}
      {pending?.what === "grant" && <Grant rbac={rbac} role={pending.role} onClose={close} onDone={done} />}
      {(pending?.what === "remove" || pending?.what === "revoke") && (
        <ConfirmRemoval rbac={rbac} pending={pending} onClose={close} onDone={done} />
      )}
    </Section>
  );
}

const addRole = (fields: FormData): RbacRequest => ({ do: "add-role", role: String(fields.get("name")) });

interface RoleEntryProps {
  readonly role: Role;
  readonly canEdit: boolean;
  onAction(pending: PendingAction): void;
}

function RoleEntry({ role: { name, permissions }, canEdit, onAction }: RoleEntryProps): JSX.Element {
  // The root role always has full access, so its permissions are not editable.
  const isRoot = name === "root";
  return (
    <article class="role" aria-label={name}>
      <div class="section-head">
        <h3>{name}</h3>
        {canEdit && !isRoot && (
          <div class="actions">
            <button type="button" onClick={() => onAction({ what: "grant", role: name })}>
              {text().grant}
              <span class="hidden"> {name}</span>
            </button>
            <button type="button" class="danger" onClick={() => onAction({ what: "remove", role: name })}>
              {text().remove}
              <span class="hidden"> {name}</span>
            </button>
          </div>
        )}
      </div>
      {permissions.length === 0 && <p class="quiet">{isRoot ? text().everything : text().nothing}</p>}
      <ul class="permissions">
        {permissions.map((permission) => (
          <li key={`${permission.key.id}\n${permission.end.id}`}>
            {permissionText(permission)}
            {canEdit && !isRoot && (
              <button type="button" class="plain" onClick={() => onAction({ what: "revoke", role: name, permission })}>
                {text().revoke}
                <span class="hidden"> {permissionText(permission)}</span>
              </button>
            )}
          </li>
        ))}
      </ul>
    </article>
  );
}

interface StepProps {
  readonly rbac: RbacState;
  onClose(): void;
  onDone(): void;
}

type Reach = "prefix" | "key" | "all";

function Grant({ role, ...step }: StepProps & { readonly role: string }): JSX.Element {
  const [access, setAccess] = useState<Access>("read");
  const [scope, setReach] = useState<Reach>("prefix");
  const [path, setPath] = useState("");
  const grant = (): RbacRequest => ({
    do: "grant",
    role,
    access,
    scope,
    path,
  });
  const { accesses, reaches } = text();
  return (
    <RbacDialog title={text().grantTitle(role)} label={text().grant} toRequest={grant} {...step}>
      <Field label={text().access} hint={text().accessHint}>
        <Select<Access> options={accesses} value={access} onChange={setAccess} />
      </Field>
      <Field label={text().scope}>
        <Select<Reach> options={reaches} value={scope} onChange={setReach} />
      </Field>
      {scope !== "all" && (
        <Field label={text().path} {...(scope === "prefix" ? { hint: text().placeHint } : {})}>
          <input
            value={path}
            onInput={({ currentTarget }) => setPath(currentTarget.value)}
            class="mono"
            required
            autocomplete="off"
            spellcheck={false}
            placeholder="/app/"
          />
        </Field>
      )}
    </RbacDialog>
  );
}

interface ConfirmRemovalProps extends StepProps {
  readonly pending: Extract<PendingAction, { readonly what: "remove" | "revoke" }>;
}

function ConfirmRemoval({ rbac, pending, onClose, onDone }: ConfirmRemovalProps): JSX.Element {
  const [shown] = useState(rbac);
  const { isBusy, error, send } = useRbacMutation(shown);
  const { role } = pending;
  const users = shown.users.filter(({ roles }) => roles.includes(role)).map(({ name }) => name);
  const isRevoke = pending.what === "revoke";
  const label = isRevoke ? text().revoke : text().remove;
  const take = async (): Promise<void> => {
    const request = isRevoke
      ? ({ do: "revoke", role, key: pending.permission.key.id, end: pending.permission.end.id } as const)
      : ({ do: "delete-role", role } as const);
    if (await send(request)) onDone();
  };
  return (
    <Dialog title={isRevoke ? text().revokeTitle : text().removeTitle(role)} onClose={onClose}>
      <div class="stack">
        {isRevoke && <p class="key-in-full">{`${role} · ${permissionText(pending.permission)}`}</p>}
        <p>{isRevoke ? text().revokeHint(role, users) : text().removeHint(users)}</p>
        <ErrorNotice error={error} loadedAtMs={0} />
        <ConfirmButtons label={label} disabled={isBusy} onConfirm={take} onCancel={onClose} />
      </div>
    </Dialog>
  );
}
