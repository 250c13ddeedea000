// Warns of a change that takes a service away from an application's running instances.
import { readCallsOf } from "../../../recipes/for-tools.ts";
import type { Client, RolePermission } from "../../../sdk/index.ts";
import { describeUnseen, unseenCallers } from "../service/callers.ts";
import { type Application, allows, overlap, permissionOf } from "./permissions.ts";
import type { StoredDeclaration } from "./stored-declarations.ts";

/**
 * @param client Has no namespace.
 * @param declaration That of the running instances, which says where they are registered.
 */
export async function warnOfLostCalls(
  client: Client,
  { namespace, servicePrefix, uses }: StoredDeclaration,
  { name, user, permissions }: Application & { readonly name: string },
  before: readonly RolePermission[],
): Promise<string[]> {
  const toRead = (prefix: string): RolePermission => permissionOf({ access: "read", prefix }, namespace);
  const losesService = before.some(
    (held) => overlap(held, toRead(servicePrefix)) && !allows(permissions, { ...held, type: "read" }),
  );
  if (!losesService) return [];
  const { calls, truncatedCallers } = await readCallsOf(client, namespace + servicePrefix, [
    name,
    ...(uses.registers ?? []),
  ]);
  const lost = calls.filter(({ callee }) => {
    const needed = toRead(`${servicePrefix}${callee}/`);
    return allows(before, needed) && !allows(permissions, needed);
  });
  return [
    ...lost.map(
      ({ caller, callee, processes }) =>
        `${user} loses access to the service ${callee}, which ${processes} of the running processes of ${caller} have resolved`,
    ),
    `${user} may be calling ${lost.length > 0 ? "another" : "a"} service that it loses; ${describeUnseen(unseenCallers(truncatedCallers))}`,
  ];
}
