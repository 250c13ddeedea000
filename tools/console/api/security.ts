// API route for backups, join tokens and certificates.
import { ignoreCodes } from "../../diagnostics/client-errors.ts";
import { certificateList, tokenList } from "../../diagnostics/credentials.ts";
import type { Route } from "../http/routes.ts";
import type { Security } from "../shared/security.ts";

export const securityRoutes: readonly Route[] = [
  {
    method: "GET",
    path: "/security",
    async read({ client, health, clock, signal }): Promise<Security> {
      const [tokens, listed] = await Promise.all([
        client.raw.call(tokenList, {}, { signal }).catch(ignoreCodes("UNIMPLEMENTED")),
        client.raw.call(certificateList, {}, { signal }).catch(ignoreCodes("UNIMPLEMENTED")),
      ]);
      // etcd has none of this. On Quorate, the calls have authorized the user to see the shared monitor's data.
      if (tokens === undefined) return {};
      const fromNow = (unixMs: bigint): number => Math.round(Number(unixMs) - clock.wallMs());
      const managed = listed?.hasManagedCertificates ? listed : undefined;
      return {
        backups: (await health.snapshot(client)).backups,
        tokens: tokens.tokens.map(({ id, description, expiresMs, problem, useCount }) => ({
          id,
          description,
          expiresInMs: expiresMs === 0n ? undefined : fromNow(expiresMs),
          isValid: problem === "",
          useCount,
        })),
        certificates: managed?.certificates.map(({ issuedMs: _, revocationDueMs: _due, expiresMs, ...rest }) => ({
          ...rest,
          expiresInMs: fromNow(expiresMs),
        })),
        recoveryKeyId: managed?.recoveryKeyId || undefined,
      };
    },
  },
];
