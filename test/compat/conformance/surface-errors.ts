// etcd errors that cannot be triggered on one healthy member. The others are listed in rows.ts.
import { inFile, notShown, otherwise, type Shown } from "./surface-row.ts";

const learner = inFile("server/services/learner")(
  "a learner serves only status, serializable reads and snapshots until it is promoted",
);
const leaderless = inFile("server/replica/cluster")("without a leader, proposals fail");
const timedOut = otherwise("every timeout is reported as `request timed out`");
const cancelledByClient = otherwise(
  "a cancelled call gets no response, and an expired deadline uses gRPC's own message",
);

/** Keyed by message, without the `etcdserver: ` prefix. */
export const otherErrors: { readonly [text: string]: Shown } = {
  "invalid client api version": otherwise("invalid UTF-8 in this metadata is ignored, because the value is not used"),
  "watch canceled": cancelledByClient,
  "member ID already exist": notShown("IDs collide only if the same member is added twice within one second"),
  "Peer URLs already exists": learner,
  "re-configuration failed due to not enough started members":
    inFile("server/replica/cluster")("strict reconfiguration"),
  "can only promote a learner member which is in sync with leader": learner,
  "too many learner members in cluster": learner,
  "cluster ID mismatch": otherwise("returned by the client library, never by a server"),
  "too many requests": inFile("server/replica/admission")("proposals are rejected when more than 5000"),
  "revision of auth store is old": inFile("server/services/auth/secrets")(
    "a JWT authenticates its user until the auth revision changes",
  ),
  "no leader": leaderless,
  "not leader": inFile("server/replica/cluster")("leadership is handed over when asked"),
  "leader changed": notShown(
    "leader change tests nondeterministically get this error, `no leader` or `request timed out`",
  ),
  "not capable": otherwise("every member supports all capabilities"),
  "server stopped": inFile("server/services/concurrency")("shutdown cancels waiting calls and deletes their keys"),
  "request timed out": leaderless,
  "request timed out, possibly due to previous leader failure": timedOut,
  "request timed out, possibly due to connection lost": timedOut,
  "request timed out, waiting for the applied index took too long": timedOut,
  "unhealthy cluster": inFile("server/replica/cluster")("strict reconfiguration"),
  "rpc not supported for learner": learner,
  "cluster version not found during downgrade": otherwise("the cluster version is known at startup"),
  "cluster has a downgrade job in progress": inFile("server/services/maintenance")(
    "a downgrade is reported, also after a restart, until it is cancelled",
  ),
  "no inflight downgrade job": otherwise(
    "cancelling without a downgrade in progress succeeds, as in etcd 3.6 and later",
  ),
  "request canceled": cancelledByClient,
  "context deadline exceeded": cancelledByClient,
};
