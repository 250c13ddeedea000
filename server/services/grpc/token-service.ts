// The JoinTokens service: creates, lists and revokes the tokens with which members join.

import { ServerError, Status } from "nice-grpc-common";
import type { Clock } from "../../../lib/time/clock.ts";
import { JoinTokensDefinition, type TokenInfo } from "../../../proto/gen/quoratepb/token.ts";
import { joinSettingsOf, type OwnBackupSettings } from "../../backup/join-settings.ts";
import {
  formatJoinToken,
  generateJoinToken,
  listTokens,
  parseJoinToken,
  rotationReason,
  scopeProblem,
  storedToken,
  type TokenRecord,
} from "../../pki/join-token.ts";
import { registerJoinToken, revokeJoinToken } from "../../pki/token-store.ts";
import { type BoundService, bindService } from "./bound-service.ts";
import type { CertificateOptions } from "./certificate-renewal.ts";
import type { ServiceOptions } from "./service-options.ts";

export interface TokenServiceOptions extends ServiceOptions, Pick<CertificateOptions, "pki"> {
  readonly clock: Clock;
  /** Undefined without scheduled backups. */
  readonly backup?: OwnBackupSettings | undefined;
}

const path = (method: string): string => `/${JoinTokensDefinition.fullName}/${method}`;
const maxTtlMs = 100n * 365n * 24n * 3_600_000n;
const maxDescriptionLength = 256;
/** Leaves room for other cluster settings. */
const maxTokens = 1000;

function describe(id: string, record: TokenRecord): TokenInfo {
  const { createdMs, expiresMs = 0, description, useCount = 0, uses = [] } = record;
  return {
    id,
    createdMs: BigInt(Math.floor(createdMs)),
    expiresMs: BigInt(Math.floor(expiresMs)),
    description,
    problem: "",
    useCount,
    uses: uses.map(({ atMs, address, memberId = "0", hasCaKeys = false }) => ({
      timeMs: BigInt(Math.floor(atMs)),
      address,
      memberId: BigInt(`0x${memberId}`),
      hasCaKeys,
    })),
    isUseCountExact: true,
  };
}

export function createTokenService(options: TokenServiceOptions): BoundService {
  const { replica, header, interceptor, clock, backup, pki } = options;
  const hasManagedCertificates = pki !== undefined;
  const scope = () => ({
    nowMs: clock.wallMs(),
    historyId: replica.machine.historyId,
    authority: pki?.tokenAuthority(),
  });
  const tokens = (): TokenInfo[] => {
    const current = scope();
    return listTokens(replica.machine.settings).map(({ id, ...record }) => ({
      ...describe(id, record),
      problem: scopeProblem(id, record, current) ?? "",
    }));
  };
  const failure = (status: Status, cause: string) => new ServerError(status, `failed to create the token: ${cause}`);

  return bindService(JoinTokensDefinition, {
    tokenCreate: interceptor.unary(path("TokenCreate"), async ({ ttlMs, description, token: text }, _, caller) => {
      const given = text === "" ? generateJoinToken() : parseJoinToken(text);
      if (given === undefined) throw failure(Status.INVALID_ARGUMENT, "it is malformed; use `quorate token generate`");
      if (ttlMs > maxTtlMs) throw failure(Status.INVALID_ARGUMENT, "its TTL exceeds 100 years; use 0 for no expiry");
      if (description.length > maxDescriptionLength) {
        throw failure(Status.INVALID_ARGUMENT, `its description exceeds ${maxDescriptionLength} characters`);
      }
      const { nowMs, authority } = scope();
      // During a CA rotation, a thief of the old CA keys can still act as root, so no token may be created.
      if (authority?.isRotating === true) throw failure(Status.FAILED_PRECONDITION, rotationReason);
      if (tokens().filter(({ expiresMs }) => expiresMs === 0n || expiresMs > nowMs).length >= maxTokens) {
        throw failure(Status.RESOURCE_EXHAUSTED, `${maxTokens} tokens are valid; revoke some`);
      }
      const token = { ...given, caHash: authority?.hash };
      // A token that a rotation or --force-new-cluster has invalidated can be registered again.
      if (tokens().some(({ id, problem }) => id === token.id && problem !== "")) {
        await revokeJoinToken(replica, token.id, caller.principal);
      }
      if (!(await registerJoinToken(replica, token, { nowMs, authority, ttlMs: Number(ttlMs), description, caller }))) {
        throw failure(Status.ALREADY_EXISTS, `token ${token.id} exists`);
      }
      const voters = replica.machine.members.list().filter(({ isLearner }) => !isLearner);
      return {
        header: header.fields(0),
        token: formatJoinToken(token),
        info: tokens().find(({ id }) => id === token.id),
        joinUrls: voters.flatMap(({ peerUrls }) => peerUrls),
        backup: joinSettingsOf(backup),
      };
    }),
    tokenList: interceptor.unary(path("TokenList"), async (_request, _context, caller) => {
      await replica.readBarrier();
      caller.check("root");
      return { header: header.fields(0), tokens: tokens(), hasManagedCertificates };
    }),
    tokenRevoke: interceptor.unary(path("TokenRevoke"), async ({ id }, _context, caller) => {
      await replica.readBarrier();
      caller.check("root");
      const before = storedToken(replica.machine.settings, id)?.record;
      if (before === undefined) {
        throw new ServerError(Status.NOT_FOUND, "failed to revoke the token: unknown ID; see `quorate token list`");
      }
      const last = await revokeJoinToken(replica, id, caller.principal);
      const info = last === undefined ? { ...describe(id, before), isUseCountExact: false } : describe(id, last);
      return { header: header.fields(0), info, hasManagedCertificates };
    }),
  });
}
