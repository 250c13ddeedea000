// Reports the cluster's lineage ID, which the SDK reads in its connection handshake.

import { LineageDefinition } from "../../../proto/gen/quoratepb/lineage.ts";
import { lineageOf } from "../../core/state/cluster/lineage.ts";
import { type BoundService, bindService } from "./bound-service.ts";
import type { ServiceOptions } from "./service-options.ts";

export function createLineageService({ replica, header, interceptor }: ServiceOptions): BoundService {
  return bindService(LineageDefinition, {
    get: interceptor.unary("/quoratepb.Lineage/Get", async () => ({
      header: header.fields(),
      lineageId: lineageOf(replica.machine.historyId),
    })),
  });
}
