// The Quota service (quoratepb): manages prefix quotas and rate limits, and reports usage for `quorate top`.

import { ServerError, Status } from "nice-grpc-common";
import { type ByteString, byteStringFrom, bytesOf, endOfPrefix } from "../../../lib/bytes/byte-string.ts";
import { groupOf, PrefixGroups } from "../../../lib/collections/prefix-groups.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { QuotaDefinition, type UserResources } from "../../../proto/gen/quoratepb/quota.ts";
import type { Replica } from "../../core/replica/replica.ts";
import type { UserPermissions } from "../../core/state/auth/auth-store.ts";
import { nameOfText, textOfName } from "../../core/state/auth/user-role-codec.ts";
import { visitPage } from "../../core/state/quota/measure.ts";
import { WorkBudget } from "../../core/state/work-budget.ts";
import type { Caller } from "../auth/caller.ts";
import type { QuotaMonitor } from "../quota/quota-monitor.ts";
import { listRateLimits, rateLimitPrefix } from "../quota/rate-limiter.ts";
import type { UserReport } from "../quota/user-reports.ts";
import { type BoundService, bindService } from "./bound-service.ts";
import { expectResult } from "./kv-service.ts";
import type { ServiceOptions } from "./service-options.ts";

export interface QuotaServiceOptions extends ServiceOptions {
  readonly quotaMonitor: QuotaMonitor;
  readonly listUsers: () => readonly UserReport[];
  readonly clock: Clock;
}

const path = (method: string): string => `/${QuotaDefinition.fullName}/${method}`;

/** Keys per page of TopPrefixes. A page is read synchronously, and costs about as much as the first step of a Range. */
const topPageKeys = 1000;

/** Returns the caller's permissions, or undefined if it may see everything. */
function restrictionsOf({ machine }: Replica, caller: Caller): UserPermissions | undefined {
  // The user may have been deleted, or auth enabled, since the call was admitted.
  caller.check("user");
  if (!machine.auth.isEnabled || caller.principal === undefined) return undefined;
  const permissions = machine.auth.permissionsOf(caller.principal);
  return permissions?.isRoot === true ? undefined : permissions;
}

export function createQuotaService(options: QuotaServiceOptions): BoundService {
  const { replica, header, interceptor, quotaMonitor, listUsers, clock } = options;
  const { machine } = replica;

  return bindService(QuotaDefinition, {
    quotaSet: interceptor.unary(path("QuotaSet"), async (request, _context, { principal }) => {
      const prefix = byteStringFrom(request.prefix);
      const limits = { maxKeys: toLimit(request.maxKeys), maxBytes: toLimit(request.maxBytes) };
      const { result } = await replica.proposeInternal({ kind: "quota-set", prefix, ...limits }, principal);
      const { existed } = expectResult(result, "quota-set");
      if (machine.quotas.get(prefix)?.countFrom !== undefined) await quotaMonitor.count(prefix);
      return { header: header.fields(), existed };
    }),
    rateLimitSet: interceptor.unary(path("RateLimitSet"), async (request, _context, { principal }) => {
      const name = rateLimitPrefix + request.user;
      const requestsPerSecond = toLimit(request.requestsPerSecond);
      const writeBytesPerSecond = toLimit(request.writeBytesPerSecond);
      const isRemoval = requestsPerSecond === 0 && writeBytesPerSecond === 0;
      const value = isRemoval ? undefined : JSON.stringify({ requestsPerSecond, writeBytesPerSecond });
      await replica.readBarrier();
      const existed = machine.settings.get(name) !== undefined;
      expectResult((await replica.proposeInternal({ kind: "setting", name, value }, principal)).result, "setting");
      return { header: header.fields(), existed, warning: isRemoval ? "" : warningAbout(replica, request.user) };
    }),
    quotaList: interceptor.unary(path("QuotaList"), async (_request, _context, caller) => {
      await replica.readBarrier();
      // The usage includes the keys of an acknowledged revoke until they are removed.
      await replica.waitForCommandBoundary();
      const granted = restrictionsOf(replica, caller);
      const mayRead = (from: ByteString): boolean =>
        granted?.readable.cover({ kind: "interval", from: from || "\0", to: endOfPrefix(from) }) ?? true;
      const quotas = machine.quotas.list().filter(({ prefix }) => mayRead(prefix));
      const rateLimits = listRateLimits(machine.settings).filter(
        ({ user }) => granted === undefined || user === "" || nameOfText(user) === granted.user.name,
      );
      return {
        header: header.fields(),
        isFiltered: granted !== undefined,
        quotas: quotas.map(({ prefix, maxKeys, maxBytes, keys, bytes, countFrom }) => ({
          prefix: bytesOf(prefix),
          maxKeys: BigInt(maxKeys),
          maxBytes: BigInt(maxBytes),
          keys: BigInt(keys),
          bytes: BigInt(bytes),
          isCounting: countFrom !== undefined,
        })),
        rateLimits: rateLimits.map(({ user, requestsPerSecond, writeBytesPerSecond }) => ({
          user,
          requestsPerSecond: BigInt(requestsPerSecond),
          writeBytesPerSecond: BigInt(writeBytesPerSecond),
        })),
      };
    }),
    topPrefixes: interceptor.unary(path("TopPrefixes"), async (request) => {
      replica.localBarrier();
      const prefix = byteStringFrom(request.prefix);
      const page = { prefix, from: byteStringFrom(request.from), maxKeys: topPageKeys };
      const groups = new PrefixGroups();
      const steps = visitPage(machine.mvcc, page, new WorkBudget(), (key, bytes) =>
        groups.add(groupOf(key, prefix, request.depth), 1, bytes),
      );
      let step = steps.next();
      while (step.done !== true) step = steps.next();
      return {
        header: header.fields(),
        groups: groups
          .largest(topPageKeys, "bytes")
          .map((group) => ({ prefix: bytesOf(group.prefix), keys: BigInt(group.keys), bytes: BigInt(group.bytes) })),
        next: bytesOf(step.value ?? ""),
      };
    }),
    topClients: interceptor.unary(path("TopClients"), async (_request, _context, caller) => {
      const granted = restrictionsOf(replica, caller);
      const isVisible = ({ user }: { user: ByteString }): boolean => (granted?.user.name ?? user) === user;
      const records = quotaMonitor.clients
        .list()
        .filter((record) => record.recent("requests") > 0 && isVisible(record));
      return {
        header: header.fields(),
        clients: records.map((record) => ({
          user: textOfName(record.user),
          address: record.address,
          requests: BigInt(record.recent("requests")),
          writes: BigInt(record.recent("writes")),
          writeBytes: BigInt(record.recent("writeBytes")),
          rateLimited: BigInt(record.recent("rateLimited")),
        })),
        windowMs: BigInt(Math.ceil(quotaMonitor.clients.windowMs(clock.nowMs()))),
        users: listUsers().filter(isVisible).map(toUserResources),
      };
    }),
  });
}

function toUserResources(report: UserReport): UserResources {
  return {
    user: textOfName(report.user),
    connections: BigInt(report.connections),
    watchers: BigInt(report.watchers),
    waiters: BigInt(report.waiters),
    leases: BigInt(report.leases),
    bufferedBytes: BigInt(Math.round(report.bufferedBytes)),
    exhausted: [...report.saturation].filter(([, value]) => value === 1).map(([resource]) => resource),
  };
}

function warningAbout({ machine }: Replica, user: string): string {
  if (!machine.auth.isEnabled) return "auth is disabled, and rate limits apply only to authenticated users";
  if (user === "") return "";
  const permissions = machine.auth.permissionsOf(nameOfText(user));
  if (permissions === undefined) return `user ${JSON.stringify(user)} does not exist`;
  return permissions.isRoot ? `user ${JSON.stringify(user)} has the root role, which is never limited` : "";
}

function toLimit(limit: bigint): number {
  if (limit <= Number.MAX_SAFE_INTEGER) return Number(limit);
  throw new ServerError(Status.INVALID_ARGUMENT, `quorate: invalid limit ${limit}: expected less than 2^53`);
}
