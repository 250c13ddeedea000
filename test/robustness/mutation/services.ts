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
    description: "A peer's issuers are linked by name, so a namesake takes the place of a revoked CA.",
    file: "server/transport/tls/revocations.ts",
    line: "for (let next = socket.getPeerX509Certificate(); next !== undefined; next = next.issuerCertificate) chain.push(next);",
    broken: `const { raw, issuerCertificate: issuer = { raw } } = socket.getPeerCertificate(true);
      const { X509Certificate } = process.getBuiltinModule("node:crypto");
      chain.push(new X509Certificate(raw), new X509Certificate(issuer.raw));`,
  },
];
