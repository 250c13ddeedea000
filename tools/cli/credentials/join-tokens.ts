// The calls of the JoinTokens service, and the descriptions of tokens that several commands print.
import { JoinTokensDefinition, type TokenInfo } from "../../../proto/gen/quoratepb/token.ts";
import { method } from "../../../sdk/call/methods.ts";
import { type Client, connect } from "../../../sdk/index.ts";
import { caFileOf, leafFileOf } from "../../../server/pki/pki-paths.ts";
import { table, timeOf } from "../printers/report.ts";
import { readEndpoints } from "./local-credentials.ts";

const { methods } = JoinTokensDefinition;
export const tokenCreate = method(JoinTokensDefinition, methods.tokenCreate, "write");
export const tokenRevoke = method(JoinTokensDefinition, methods.tokenRevoke, "write");

/** Connects to the cluster of a PKI directory, whatever the global flags name. */
export function connectAsRoot(dir: string, connectTimeoutMs = 10_000): Promise<Client> {
  const root = leafFileOf(dir, "root");
  return connect({
    endpoints: readEndpoints(dir),
    tls: { caFile: caFileOf(dir, "client"), certFile: root, keyFile: root },
    connectTimeout: connectTimeoutMs,
    lazy: true,
  });
}

export const describeToken = (token: TokenInfo) => ({
  id: token.id,
  created: timeOf(token.createdMs),
  expires: token.expiresMs === 0n ? null : timeOf(token.expiresMs),
  isExpired: token.expiresMs !== 0n && token.expiresMs <= Date.now(),
  problem: token.problem || null,
  description: token.description,
  useCount: token.useCount,
  isUseCountExact: token.isUseCountExact,
  uses: token.uses.map(({ timeMs, address, memberId, hasCaKeys }) => ({
    time: timeOf(timeMs),
    address,
    memberId: memberId === 0n ? null : memberId.toString(16),
    hasCaKeys,
  })),
});

export type TokenDescription = ReturnType<typeof describeToken>;

/** Returns a table of the uses after an empty line, or nothing if there are none. */
export function usesTable(tokens: readonly TokenDescription[]): string {
  const rows = tokens.flatMap(({ id, uses }) =>
    uses.map(({ time, address, memberId, hasCaKeys }) => [
      id,
      time,
      address,
      memberId ?? "none",
      hasCaKeys ? "yes" : "no",
    ]),
  );
  return rows.length === 0 ? "" : `\n${table(["Token", "Used", "From", "Member", "Received CA keys"], rows)}`;
}
