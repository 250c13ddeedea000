// All routes of the local API.
import { configRoutes } from "./config-routes.ts";
import { lockRoutes } from "./lock-routes.ts";
import { describeRoutes } from "./openapi.ts";
import type { Route } from "./route.ts";
import { serviceRoutes } from "./service-routes.ts";

export const routes: readonly Route[] = [
  ...lockRoutes,
  ...serviceRoutes,
  ...configRoutes,
  {
    id: "getOpenApi",
    method: "GET",
    path: "/v1/openapi.json",
    description: "Returns this document.",
    handle: async () => describeRoutes(routes),
  },
];
