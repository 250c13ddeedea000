// Audits RPCs, whether they arrive over gRPC, the gateway or the v2 API. audit-table.ts says which ones.
import { Status } from "nice-grpc-common";
import { deletesRange, loggedText } from "../../core/replica/describe-command.ts";
import type { CallObserver, ObservedCall } from "../../transport/grpc/call-observer.ts";
import type { GrpcMethod } from "../../transport/grpc/grpc-method.ts";
import { type GrpcStatus, statusNames } from "../../transport/grpc/grpc-status.ts";
import { isIndeterminate, isUnknownCaller, statusTest } from "../grpc/errors.ts";
import type { AuditEvent } from "./audit-log.ts";
import { auditCategoryOf } from "./audit-table.ts";
import { requestFieldsOf, wireRequestOf } from "./request-fields.ts";

const hasNoPassword = statusTest("no-password");
const hasNoUser = statusTest("user-empty");

/** Whether the client has no valid credentials or lacks a permission. */
const isDenial = (status: GrpcStatus): boolean =>
  status.code === Status.PERMISSION_DENIED || isUnknownCaller(status) || hasNoPassword(status);

/** The statuses of requests that were rejected before they had any effect. */
const rejectionCodes: ReadonlySet<Status> = new Set([
  Status.INVALID_ARGUMENT,
  Status.NOT_FOUND,
  Status.OUT_OF_RANGE,
  Status.FAILED_PRECONDITION,
  Status.RESOURCE_EXHAUSTED,
]);

/** Rejections whose status codes also stand for unknown outcomes. An unlisted failure is logged completely. */
const isKnownRejection = statusTest(
  "too-many-requests",
  "no-leader",
  "other-history",
  "unhealthy",
  "stalled",
  "disk-full",
);

const isRejection = (status: GrpcStatus): boolean =>
  isDenial(status) || rejectionCodes.has(status.code) || isKnownRejection(status);

/** Without a user, a request can also fail before it is authorized, so only some failures count. */
function mayHaveBeenApplied(status: GrpcStatus, { user }: ObservedCall): boolean {
  if (status.code === Status.OK || isIndeterminate(status)) return true;
  return user !== undefined && !isRejection(status);
}

/**
 * Range deletes are audited even if writes are not: the history names their author only until the next compaction. A
 * txn that deleted nothing by range is exempt, because every service registration sends one.
 */
function isRangeDelete(call: ObservedCall): boolean {
  const request = wireRequestOf(call.request);
  return request !== undefined && (request.hasDeletedRange ?? deletesRange(request.operation));
}

/**
 * Wraps `observer` to also record audit events. They are recorded when the handler ends, not the call, because a client
 * could otherwise hide a change by cancelling it.
 */
export function auditCalls(
  observer: CallObserver,
  record: (event: AuditEvent, status: GrpcStatus) => void,
  auditsWrites: boolean,
): CallObserver {
  const isAudited = ({ path }: GrpcMethod): boolean => {
    const category = auditCategoryOf(path);
    return category === "admin" || (category === "write" && auditsWrites);
  };
  return {
    ...observer,
    afterHandler(method, status, call) {
      observer.afterHandler?.(method, status, call);
      const isOk = status.code === Status.OK;
      const isDenied = !isOk && isDenial(status);
      if (!isDenied && !isAudited(method) && !isRangeDelete(call)) return;
      const action = method.path.slice(method.path.lastIndexOf(".") + 1);
      const details = requestFieldsOf(call.request, mayHaveBeenApplied(status, call) ? "complete" : "brief");
      const listsAlarms = action === "Maintenance/Alarm" && details["action"] === "GET";
      const isReadOnlyTxn = action === "KV/Txn" && details["writeCount"] === 0;
      if (!isDenied && (listsAlarms || isReadOnlyTxn)) return;
      // Clients probe a new connection this way before they log in, possibly with a certificate that names no user.
      const isProbe = hasNoUser(status) || status.code === Status.PERMISSION_DENIED;
      if (action === "Maintenance/Status" && isProbe) return;
      // Some clients try to log in regardless of whether auth is enabled.
      if (action === "Auth/Authenticate" && status.code === Status.FAILED_PRECONDITION) return;
      const event: AuditEvent = {
        action,
        outcome: isOk ? "success" : isDenied ? "denied" : "failure",
        user: call.user === undefined ? undefined : loggedText(call.user),
        address: call.peer,
        error: isOk ? undefined : `${statusNames[status.code]}: ${status.details.slice(0, 256)}`,
        details,
      };
      record(event, status);
    },
  };
}
