// Reports the cluster's lineage ID, which the SDK reads in its connection handshake.

import type { LineageDefinition } from "../../../proto/gen/quoratepb/lineage.ts";
import type { Replica } from "../../replica/replica.ts";
import { lineageOf } from "../../state/cluster/lineage.ts";
import type { ServiceImplementation } from "../../transport/grpc/grpc-method.ts";
import type { Header } from "./header.ts";
import type { Interceptor } from "./interceptor.ts";

export function createLineageService(options: {
  readonly replica: Replica;
  readonly header: Header;
  readonly interceptor: Interceptor;
}): ServiceImplementation<typeof LineageDefinition> {
  const { replica, header, interceptor } = options;
  return {
    get: interceptor.unary("/quoratepb.Lineage/Get", async () => ({
      header: header.fields(),
      lineageId: lineageOf(replica.machine.historyId),
    })),
  };
}
