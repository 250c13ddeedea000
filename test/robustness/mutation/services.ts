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
  {
    name: "services/no-reserve-for-root",
    description: "Users without the root role can together take the last connections of a member.",
    file: "server/services/quota/user-shares.ts",
    line: "!isReserved && ",
    broken: "",
  },
  {
    name: "services/user-without-limit",
    description: "A user can take more than its share of a resource.",
    file: "server/services/quota/user-usage.ts",
    line: "return limitOf(this.fraction) * factor;",
    broken: "return limitOf(1) * factor;",
  },
  {
    name: "transport/namesake-hides-revoked-ca",
    description: "An expired certificate of a revoked CA counts as the issuer of a peer's certificate.",
    file: "server/transport/tls/revocations.ts",
    line: "if (!issuer.ca || !isValidIssuer(issuer, chain.at(-1)!)) break;",
    broken: "if (!issuer.ca || !isIssuedBy(chain.at(-1)!, issuer)) break;",
  },
];
