// Audits RPCs, whether they arrive over gRPC, the gateway or the v2 API. An RPC is audited unless it is known to be a
// read or a write of data, so a new administrative RPC needs no code here.
import { Status } from "nice-grpc-common";
import { deletesRange, loggedText } from "../../core/replica/describe-command.ts";
import type { CallObserver, ObservedCall } from "../../transport/grpc/call-observer.ts";
import type { GrpcMethod } from "../../transport/grpc/grpc-method.ts";
import { type GrpcStatus, statusNames } from "../../transport/grpc/grpc-status.ts";
import { isUnknownCaller } from "../basic-auth.ts";
import type { AuditEvent } from "./audit-log.ts";
import { requestFieldsOf, wireRequestOf } from "./request-fields.ts";

const writes = /\/(Put|DeleteRange|Txn|LeaseGrant|LeaseRevoke|Bind|Lock|Unlock|Campaign|Proclaim|Resign)$/;
const reads =
  /\/(Range|RangeStream|Watch|LeaseKeepAlive|LeaseTimeToLive|LeaseLeases|Hash|HashKV|Leader|Observe|Check|RevisionAt|Attribute|(List|Get|Top)\w*|\w*(List|Get|Status))$/;

/** Whether the client has no valid credentials or lacks a permission. */
const isDenial = (status: GrpcStatus): boolean =>
  status.code === Status.PERMISSION_DENIED ||
  isUnknownCaller(status) ||
  status.details.startsWith("auth: authentication failed");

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
  record: (event: AuditEvent) => void,
  auditsWrites: boolean,
): CallObserver {
  const audited = new Map<GrpcMethod, boolean>();
  const isAudited = (method: GrpcMethod): boolean => {
    let is = audited.get(method);
    if (is === undefined) {
      is = writes.test(method.path) ? auditsWrites : !reads.test(method.path);
      audited.set(method, is);
    }
    return is;
  };
  return {
    ...observer,
    afterHandler(method, status, call) {
      observer.afterHandler?.(method, status, call);
      const isOk = status.code === Status.OK;
      const isDenied = !isOk && isDenial(status);
      if (!isDenied && !isAudited(method) && !isRangeDelete(call)) return;
      const action = method.path.slice(method.path.lastIndexOf(".") + 1);
      const details = requestFieldsOf(call.request);
      // Listing alarms and a read-only txn are reads.
      if (!isDenied && (details["action"] === "GET" || details["writeCount"] === 0)) return;
      // Clients probe a new connection this way before they log in, possibly with a certificate that names no user.
      const isProbe = status.details === "etcdserver: user name is empty" || status.code === Status.PERMISSION_DENIED;
      if (action === "Maintenance/Status" && isProbe) return;
      // Some clients try to log in regardless of whether auth is enabled.
      if (action === "Auth/Authenticate" && status.code === Status.FAILED_PRECONDITION) return;
      record({
        action,
        outcome: isOk ? "success" : isDenied ? "denied" : "failure",
        user: call.user === undefined ? undefined : loggedText(call.user),
        address: call.peer,
        error: isOk ? undefined : `${statusNames[status.code]}: ${status.details.slice(0, 256)}`,
        details,
      });
    },
  };
}
