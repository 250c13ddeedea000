// The rows of surface.ts that cannot be tested on one healthy member, with the tests that cover them, and the errors
// that cases must trigger.

export interface Elsewhere {
  /** Relative to the repository root. */
  readonly file: string;
  /** The prefix of the test title. */
  readonly test: string;
}

const cluster = (test: string): Elsewhere => ({ file: "test/server/replica/cluster.test.ts", test });
const lessor = (test: string): Elsewhere => ({ file: "test/server/replica/lessor.test.ts", test });
const learner: Elsewhere = {
  file: "test/server/services/learner.test.ts",
  test: "a learner serves only status, serializable reads and snapshots until it is promoted",
};
const pages: Elsewhere = {
  file: "test/server/services/http-endpoints.test.ts",
  test: "HTTP endpoints respond like etcd's, on the client and metrics ports",
};

export const shownElsewhere: { readonly [row: string]: Elsewhere } = {
  L7: lessor("a former leader neither revokes"),
  L11: lessor("a new leader extends every lease"),
  L12: lessor("checkpoints keep leader changes"),
  X4: learner,
  X8: { file: "test/server/replica/read-index.test.ts", test: "without a leader, a read waits until its timeout" },
  X9: { file: "test/server/replica/admission.test.ts", test: "proposals are rejected when more than 5000" },
  X10: cluster("a partitioned leader serves no reads"),
  X11: {
    file: "test/server/transport/lifecycle.test.ts",
    test: "keepalive: pings must be at least five seconds apart while a stream is open",
  },
  C8: { file: "test/compat/conformance/conformance.test.ts", test: "member and cluster IDs are derived as in etcd" },
  C2: cluster("strict reconfiguration"),
  C3: learner,
  M7: { file: "test/server/backup/snapshots.test.ts", test: "a snapshot under writes holds whole transactions" },
  M4: {
    file: "test/server/services/maintenance.test.ts",
    test: "Hash covers the snapshot's contents except its origin and the Raft position",
  },
  A5: {
    file: "test/server/services/auth/secrets.test.ts",
    test: "a JWT authenticates its user until the auth revision changes",
  },
  A6: { file: "test/server/services/auth/secrets.test.ts", test: "password login fails without a token provider" },
  A7: {
    file: "test/server/services/auth/certificates.test.ts",
    test: "the certificate's common name identifies gRPC clients without a token, but not HTTP clients",
  },
  H5: { file: "test/server/services/metrics.test.ts", test: "all metrics that external tools require are exported" },
  H6: pages,
  H12: { file: "test/server/transport/connection-mux.test.ts", test: "HTTP/1.1, plain HTTP/2 and gRPC share a port" },
};

/** Untested rows, with the reason. */
export const notShown: { readonly [row: string]: string } = {};

/** Intentional differences that no response reveals. The others are in allowed-differences.ts. */
export const deliberateDifferences: { readonly [row: string]: string } = {
  L6: "a switch for waiting less: a heartbeat never waits for more than it needs, so there is nothing to switch",
  G10: "spaces between the fields of an answer, which clients must not depend on and cases do not compare",
};

/** Error texts that one healthy member can produce; surface-errors.ts has the others. */
export const errorsOfTheSurface: readonly string[] = [
  "InvalidArgument: etcdserver: key is not provided",
  "InvalidArgument: etcdserver: key not found",
  "InvalidArgument: etcdserver: value is provided",
  "InvalidArgument: etcdserver: lease is provided",
  "InvalidArgument: etcdserver: too many operations in txn request",
  "InvalidArgument: etcdserver: duplicate key given in txn request",
  "InvalidArgument: etcdserver: invalid sort option",
  "InvalidArgument: etcdserver: request is too large",
  "OutOfRange: etcdserver: mvcc: required revision has been compacted",
  "OutOfRange: etcdserver: mvcc: required revision is a future revision",
  "OutOfRange: etcdserver: too large lease TTL",
  "ResourceExhausted: etcdserver: mvcc: database space exceeded",
  "NotFound: etcdserver: requested lease not found",
  "FailedPrecondition: etcdserver: lease already exists",
  "DataLoss: etcdserver: corrupt cluster",
  "InvalidArgument: etcdserver: given member URLs are invalid",
  "NotFound: etcdserver: member not found",
  "FailedPrecondition: etcdserver: can only promote a learner member",
  "FailedPrecondition: etcdserver: root user does not exist",
  "FailedPrecondition: etcdserver: root user does not have root role",
  "FailedPrecondition: etcdserver: user name already exists",
  "InvalidArgument: etcdserver: user name is empty",
  "FailedPrecondition: etcdserver: user name not found",
  "FailedPrecondition: etcdserver: role name already exists",
  "FailedPrecondition: etcdserver: role name not found",
  "InvalidArgument: etcdserver: role name is empty",
  "InvalidArgument: etcdserver: authentication failed, invalid user ID or password",
  "InvalidArgument: etcdserver: permission not given",
  "PermissionDenied: etcdserver: permission denied",
  "FailedPrecondition: etcdserver: role is not granted to the user",
  "FailedPrecondition: etcdserver: permission is not granted to the role",
  "FailedPrecondition: etcdserver: authentication is not enabled",
  "Unauthenticated: etcdserver: invalid auth token",
  "InvalidArgument: etcdserver: invalid auth management",
  "FailedPrecondition: etcdserver: bad leader transferee",
  "InvalidArgument: etcdserver: wrong downgrade target version format",
  "InvalidArgument: etcdserver: invalid downgrade target version",
  "mvcc: watcher range is empty",
  "mvcc: duplicate watch ID provided on the WatchStream",
  "etcdserver: mvcc: required revision has been compacted",
];
