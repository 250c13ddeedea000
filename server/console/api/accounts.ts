// API routes for user, role and permission management.
import { changeAccounts } from "../accounts/change-accounts.ts";
import { readAccounts } from "../accounts/read-accounts.ts";
import type { Route } from "../http/routes.ts";

export const accountRoutes: readonly Route[] = [
  { method: "GET", path: "/accounts", answer: ({ client, user, signal }) => readAccounts(client, user, signal) },
  {
    method: "POST",
    path: "/accounts",
    async change({ client, body, signal }) {
      await changeAccounts(client, body, signal);
      return {};
    },
  },
];
