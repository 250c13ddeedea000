// Mutants of the gRPC services.
import type { Mutant } from "./mutant.ts";

export const servicesMutants: readonly Mutant[] = [
  {
    name: "services/reads-without-room",
    description: "Large responses are built even when the client's send quota is exhausted.",
    file: "server/services/grpc/fair-queue.ts",
    line: "if (isShort ? client.sendQuota?.isSaturated : client.sendQuota?.isCongested) {",
    broken: "if (client === undefined) {",
  },
];
