// Shows a plan, as JSON or as text.
import type { RolePermission } from "../../../sdk/index.ts";
import { lines } from "../printers/report.ts";
import { describeKeys, haveSameRange } from "./permissions.ts";
import { type Change, isUpToDate, type Plan } from "./plan.ts";

interface Entry {
  readonly user: string;
  readonly action: "create" | "update" | "delete" | "none";
  readonly granted: readonly ShownPermission[];
  readonly revoked: readonly ShownPermission[];
  readonly isDeclarationChanged: boolean;
  /** The path of its new file. */
  readonly context: string | null;
}

export interface Difference {
  readonly hasChanges: boolean;
  readonly applications: readonly Entry[];
  readonly undeclared: readonly string[];
}

interface ShownPermission {
  readonly type: RolePermission["type"];
  readonly keys: string;
}

export const showPermission = (permission: RolePermission): ShownPermission => ({
  type: permission.type,
  keys: describeKeys(permission),
});

function entryOf(change: Change): Entry {
  const { wanted, before, granted } = change;
  const isReplaced = (old: RolePermission): boolean => granted.some((permission) => haveSameRange(permission, old));
  const revoked = before.filter((old) => change.revoked.includes(old) || isReplaced(old));
  return {
    user: wanted.user,
    action: change.grantsRole ? "create" : isUpToDate(change) ? "none" : "update",
    granted: granted.map(showPermission),
    revoked: revoked.map(showPermission),
    isDeclarationChanged: change.storesDeclaration,
    context: change.file?.path ?? null,
  };
}

export function differenceOf({ changes, deletions, undeclared }: Plan): Difference {
  const deleted = deletions.map(
    ({ user }): Entry => ({
      user,
      action: "delete",
      granted: [],
      revoked: [],
      isDeclarationChanged: true,
      context: null,
    }),
  );
  const applications = [...changes.map(entryOf), ...deleted];
  return { hasChanges: applications.some(({ action }) => action !== "none"), applications, undeclared };
}

function linesOf({ user, action, granted, revoked, isDeclarationChanged, context }: Entry): string[] {
  if (action === "none") return [];
  return [
    `${action} ${user}`,
    ...granted.map(({ type, keys }) => `  + ${type} ${keys}`),
    ...revoked.map(({ type, keys }) => `  - ${type} ${keys}`),
    ...(action === "update" && isDeclarationChanged ? ["  ~ declaration"] : []),
    ...(context === null ? [] : [`  + file ${context}`]),
  ];
}

export const differenceText = ({ hasChanges, applications, undeclared }: Difference): string =>
  lines([
    ...(hasChanges ? applications.flatMap(linesOf) : ["No changes."]),
    ...(undeclared.length === 0 ? [] : [`Not in the file, and kept: ${undeclared.join(", ")}`]),
  ]);
