// The JoinTokens service: creates, lists and revokes the tokens with which members join.
import type { ServiceImplementation } from "nice-grpc";
import { ServerError, Status } from "nice-grpc-common";
import { JoinTokensDefinition, type TokenInfo } from "../../../proto/gen/quoratepb/token.ts";
import type { Clock } from "../../lib/clock.ts";
import { formatJoinToken, generateJoinToken, listTokens, parseJoinToken } from "../../pki/join-token.ts";
import { registerJoinToken, revokeJoinToken } from "../../pki/token-store.ts";
import type { Replica } from "../../replica/replica.ts";
import type { Header } from "./header.ts";
import type { Interceptor } from "./interceptor.ts";

export interface TokenServiceOptions {
  readonly replica: Replica;
  readonly header: Header;
  readonly interceptor: Interceptor;
  readonly clock: Clock;
  readonly caHash?: (() => string) | undefined;
}

const path = (method: string): string => `/${JoinTokensDefinition.fullName}/${method}`;
const maxTtlMs = 100n * 365n * 24n * 3_600_000n;
const maxDescriptionLength = 256;
/** Leaves room for other cluster settings. */
const maxTokens = 1000;

export function createTokenService(options: TokenServiceOptions): ServiceImplementation<typeof JoinTokensDefinition> {
  const { replica, header, interceptor, clock } = options;
  const tokens = (): TokenInfo[] =>
    listTokens(replica.machine.settings).map(({ id, createdMs, expiresMs = 0, description }) => ({
      id,
      createdMs: BigInt(Math.floor(createdMs)),
      expiresMs: BigInt(Math.floor(expiresMs)),
      description,
    }));
  const failure = (status: Status, cause: string) => new ServerError(status, `failed to create the token: ${cause}`);

  return {
    tokenCreate: interceptor.unary(path("TokenCreate"), async ({ ttlMs, description, token: text }, _, caller) => {
      const given = text === "" ? generateJoinToken() : parseJoinToken(text);
      if (given === undefined) throw failure(Status.INVALID_ARGUMENT, "it is malformed; use `quorate token generate`");
      if (ttlMs > maxTtlMs) throw failure(Status.INVALID_ARGUMENT, "its TTL exceeds 100 years; use 0 for no expiry");
      if (description.length > maxDescriptionLength) {
        throw failure(Status.INVALID_ARGUMENT, `its description exceeds ${maxDescriptionLength} characters`);
      }
      const nowMs = clock.wallMs();
      if (tokens().filter(({ expiresMs }) => expiresMs === 0n || expiresMs > nowMs).length >= maxTokens) {
        throw failure(Status.RESOURCE_EXHAUSTED, `${maxTokens} tokens are valid; revoke some`);
      }
      const token = { ...given, caHash: options.caHash?.() };
      if (!(await registerJoinToken(replica, token, { nowMs, ttlMs: Number(ttlMs), description, caller }))) {
        throw failure(Status.ALREADY_EXISTS, `token ${token.id} exists`);
      }
      const voters = replica.machine.members.list().filter(({ isLearner }) => !isLearner);
      return {
        header: header.fields(0),
        token: formatJoinToken(token),
        info: tokens().find(({ id }) => id === token.id),
        joinUrls: voters.flatMap(({ peerUrls }) => peerUrls),
      };
    }),
    tokenList: interceptor.unary(path("TokenList"), async (_request, _context, caller) => {
      await replica.readBarrier();
      caller.check("root");
      return { header: header.fields(0), tokens: tokens() };
    }),
    tokenRevoke: interceptor.unary(path("TokenRevoke"), async ({ id }, _context, caller) => {
      await replica.readBarrier();
      caller.check("root");
      if (!tokens().some((token) => token.id === id)) {
        throw new ServerError(Status.NOT_FOUND, "failed to revoke the token: unknown ID; see `quorate token list`");
      }
      await revokeJoinToken(replica, id, caller.principal);
      return { header: header.fields(0) };
    }),
  };
}
