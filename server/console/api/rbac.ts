// API routes for user, role and permission management.

import type { Route } from "../http/routes.ts";
import { applyRbacRequest } from "../rbac/apply-request.ts";
import { readRbacState } from "../rbac/read-state.ts";

export const rbacRoutes: readonly Route[] = [
  { method: "GET", path: "/rbac", read: ({ client, user, signal }) => readRbacState(client, user, signal) },
  {
    method: "POST",
    path: "/rbac",
    async write({ client, body, signal }) {
      await applyRbacRequest(client, body, signal);
      return {};
    },
  },
];
