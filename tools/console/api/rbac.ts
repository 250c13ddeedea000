// API routes for user, role and permission management.

import { z } from "zod";
import { bytesOf } from "../../../lib/bytes/byte-string.ts";
import type { Client } from "../../../sdk/index.ts";
import { ignoreCodes } from "../../diagnostics/client-errors.ts";
import { ApiError } from "../http/api-error.ts";
import type { Route } from "../http/routes.ts";
import { nonEmptyString as name, validate } from "../http/validate.ts";
import { keyOf } from "../keys/key-id.ts";
import { hasEffect, isOnSameKeys } from "../rbac/has-effect.ts";
import { readRbacState, toPermission } from "../rbac/read-state.ts";
import { type RbacRequest, subjectOf } from "../shared/rbac.ts";

export const rbacRoutes: readonly Route[] = [
  { method: "GET", path: "/rbac", read: ({ client, user, signal }) => readRbacState(client, user, signal) },
  {
    method: "POST",
    path: "/rbac",
    async write({ client, user, body, signal }) {
      const request = validate(requestSchema, body);
      const { seen } = validate(seenSchema, body);
      await inTurn("role" in request ? request.role : "", async () => {
        if (seen !== undefined && seen !== subjectOf(await readRbacState(client, user, signal), request)) {
          const cause = "the role or user has changed since it was shown; close this dialog, and review it";
          throw new ApiError("CONFLICT", `failed to change access control: ${cause}`);
        }
        await applyRbacRequest(client, request, signal);
      });
      return {};
    },
    async findOutcome({ client, user, body, signal }) {
      const request = validate(requestSchema, body);
      const state = await readRbacState(client, user, signal);
      // What existed before is not the work of this request, which then fails when it is repeated.
      const wasThere = request.do.startsWith("add-") && validate(seenSchema, body).seen === subjectOf(state, request);
      return !wasThere && hasEffect(state, request) ? {} : undefined;
    },
  },
];

/** The Auth API has no conditional writes, so at least this process must not overlap its requests for one role. */
const lastTurns = new Map<string, Promise<void>>();

async function inTurn(role: string, work: () => Promise<void>): Promise<void> {
  if (role === "") return work();
  // The wait ends with the timeouts of the earlier requests, and `work` does nothing once its signal has aborted.
  const turn = Promise.allSettled([lastTurns.get(role)]).then(work);
  lastTurns.set(role, turn);
  await turn.finally(() => lastTurns.get(role) === turn && lastTurns.delete(role));
}

const seenSchema = z.object({ seen: z.string().optional() });

export const requestSchema = z.discriminatedUnion("do", [
  z.object({ do: z.literal(["add-user", "change-password"]), user: name, password: name }),
  z.object({ do: z.literal("delete-user"), user: name }),
  z.object({ do: z.literal(["grant-role", "revoke-role"]), user: name, role: name }),
  z.object({ do: z.literal(["add-role", "delete-role"]), role: name }),
  z
    .object({
      do: z.literal("grant"),
      role: name,
      access: z.enum(["read", "write", "readwrite"]),
      scope: z.enum(["all", "prefix", "key"]),
      path: z.string(),
    })
    // An empty prefix would grant access to all keys.
    .refine(({ scope, path }) => scope === "all" || path !== "", { path: ["path"], error: "expected a key or prefix" }),
  z.object({ do: z.literal("revoke"), role: name, key: z.string(), end: z.string() }),
  z.object({ do: z.literal("enable-auth"), password: name }),
  z.object({ do: z.literal("disable-auth") }),
]) satisfies z.ZodType<RbacRequest>;

function applyRbacRequest(client: Client, request: RbacRequest, signal: AbortSignal): Promise<unknown> {
  const { users, roles } = client.auth;
  switch (request.do) {
    case "add-user":
      return users.add(request.user, request.password, { signal });
    case "delete-user":
      return users.delete(request.user, { signal });
    case "change-password":
      return users.changePassword(request.user, request.password, { signal });
    case "grant-role":
      return users.grantRole(request.user, request.role, { signal });
    case "revoke-role":
      return users.revokeRole(request.user, request.role, { signal });
    case "add-role":
      return roles.add(request.role, { signal });
    case "delete-role":
      return roles.delete(request.role, { signal });
    case "grant":
      return grant(client, request, signal);
    case "revoke": {
      const [from, end] = [bytesOf(keyOf(request.key)), keyOf(request.end)];
      const keys = end === "" ? from : end === "\0" ? { from } : { from, to: bytesOf(end) };
      return roles.revokePermission(request.role, keys, { signal });
    }
    case "enable-auth":
      return enableAuth(client, request.password, signal);
    case "disable-auth":
      return client.auth.disable({ signal });
  }
}

/** Adds to the access that the role has. The cluster would replace a permission on the same keys. */
async function grant(
  client: Client,
  request: RbacRequest & { readonly do: "grant" },
  signal: AbortSignal,
): Promise<void> {
  const { role, access, scope, path } = request;
  if (!(scope === "all" ? "" : path).startsWith(client.namespace)) {
    const cause = `permissions name absolute keys, and this console manages the namespace ${client.namespace}`;
    throw new ApiError("INVALID", `failed to grant the permission: ${cause}; start the key with that prefix`);
  }
  const { permissions } = await client.auth.roles.get(role, { signal });
  const hasOtherAccess = permissions
    .map(toPermission)
    .some((held) => isOnSameKeys(held, request) && held.access !== access);
  const keys = scope === "all" ? { prefix: "" } : scope === "prefix" ? { prefix: path } : path;
  await client.auth.roles.grantPermission(role, hasOtherAccess ? "readwrite" : access, keys, { signal });
}

/** Safe to retry after a partial failure. An existing root user is kept, but its password is replaced. */
async function enableAuth({ auth }: Client, password: string, signal: AbortSignal): Promise<void> {
  await auth.roles.add("root", { signal }).catch(ignoreCodes("ALREADY_EXISTS"));
  const added = await auth.users.add("root", password, { signal }).catch(ignoreCodes("ALREADY_EXISTS"));
  const updated =
    added ?? (await auth.users.changePassword("root", password, { signal }).catch(ignoreCodes("FAILED_PRECONDITION")));
  if (updated === undefined) {
    const remedy = "run `quorate auth enable` with its client certificate";
    throw new ApiError("INVALID", `failed to enable auth: root was created without a password; ${remedy}`);
  }
  await auth.users.grantRole("root", "root", { signal });
  await auth.enable({ signal });
}
