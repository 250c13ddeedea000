// The route table of the console API.
import type { Route } from "../http/routes.ts";
import { configRoutes } from "./configs.ts";
import { coordinationRoutes } from "./coordination.ts";
import { explanationRoutes } from "./explanations.ts";
import { jobRoutes } from "./jobs.ts";
import { keyRoutes } from "./keys.ts";
import { leaseRoutes } from "./leases.ts";
import { overviewRoutes } from "./overview.ts";
import { queueRoutes } from "./queues.ts";
import { rbacRoutes } from "./rbac.ts";
import { securityRoutes } from "./security.ts";
import { serviceRoutes } from "./services.ts";
import { shardRoutes } from "./shards.ts";
import { transferRoutes } from "./transfer.ts";

export const routes: readonly Route[] = [
  overviewRoutes,
  serviceRoutes,
  configRoutes,
  coordinationRoutes,
  queueRoutes,
  shardRoutes,
  jobRoutes,
  explanationRoutes,
  leaseRoutes,
  keyRoutes,
  transferRoutes,
  rbacRoutes,
  securityRoutes,
].flat();
