// etcd's client-visible behaviors, one per row, grouped by service. Cases list the rows that they cover; rows.ts maps
// the remaining rows to other tests.

/** Keyed by row ID, such as KV12 or W3. */
export const surface: ReadonlyMap<string, string> = new Map(
  `
KV1 single key, range, from-key and all keys; an inverted range is empty
KV2 reads at a past revision; future and compacted revisions are rejected
KV3 limit and the more flag
KV4 count ignores limits and filters
KV5 count-only reads
KV6 keys-only reads
KV7 sort targets other than the key, with and without a sort order
KV8 unknown sort orders and targets
KV9 revision filters apply before the limit
KV10 serializable reads
KV11 RangeStream chunks
KV12 puts, prev_kv, and puts with a lease
KV13 ignore_value and ignore_lease
KV14 a delete takes one revision, or none if no key matches
KV15 every comparison target, on single keys and ranges
KV16 comparisons on a missing key
KV17 maximum operations per txn, including nested txns
KV18 duplicate keys in a txn
KV19 empty operations and empty txns
KV20 a txn takes one revision; comparisons see the prior state, reads see the txn's writes
KV21 one error rejects the whole txn
KV22 negative revisions
KV23 read-only txns
KV24 invalid compactions
KV25 physical compactions
KV26 revisions retained by a compaction
KV27 the NOSPACE alarm
KV28 the CORRUPT alarm
KV29 initial values and increments of revisions and versions
W1 the created response precedes the first event
W2 watch ranges, including empty ranges
W3 watch IDs assigned by the client or the server
W4 past, future and unset start revisions
W5 compacted start revisions
W6 watching from the compact revision
W7 a revision is never split across responses; a batch has at most 1,000 revisions
W8 filters
W9 prev_kv
W10 fragmented responses
W11 periodic progress notifications
W12 progress requests
W13 guarantees of a progress notification
W14 cancellation
W15 watches without permission
W16 permission revoked during a watch
W17 events are ordered, without gaps or duplicates
W18 many unsynced watchers
W19 stream closure
L1 lease IDs assigned by the client or the server
L2 minimum TTL
L3 maximum TTL
L4 revoking a lease deletes its keys in one revision
L5 keepalives, including those for expired leases
L6 keepalives do not wait for the apply backlog
L7 keepalives while leadership is unconfirmed
L8 remaining TTL, with and without keys
L9 listing leases
L10 lease expiry
L11 leases after a leader change
L12 checkpoints preserve the remaining TTL across leader changes
L13 detaching keys from a lease
S1 unknown services and methods
S9 gRPC health checks
X1 requests that require a leader
X2 the client API version in metadata
X3 metadata keys that carry a token
X4 requests served by a learner
X5 response headers
X6 errors without a dedicated code
X7 message size limits
X8 request timeouts
X9 rejections while the apply backlog is too large
X10 linearizable reads
X11 clients that ping too often
C1 adding members; invalid peer URLs
C2 reconfigurations that would lose quorum
C3 maximum number of learners
C4 removing members, including an unknown member and the last member
C5 updating peer URLs
C6 conditions for promoting a learner
C7 listing members
C8 the cluster ID
C9 permissions for membership changes
M1 alarms
M2 status
M3 online defragmentation
M4 the backend hash
M5 HashKV at a revision
M6 the HashKV algorithm
M7 chunked snapshots with a checksum
M8 leadership transfer
M9 downgrade validate, enable and cancel
M10 permissions for maintenance RPCs
A1 enabling and disabling auth, and the prerequisites
A2 tokens and the auth revision
A3 missing and invalid tokens
A4 simple tokens
A5 JSON web tokens
A6 members without a token provider
A7 client certificate authentication
A8 permissions and their ranges
A9 ranges covered by the union of several permissions
A10 the root role
A11 root cannot be locked out
A12 users may read their own user and roles
A13 users without a password
A14 permissions for a request's implicit reads and writes
A15 leases attached to other users' keys
A16 passwords
A17 deleting a user or changing a password invalidates tokens
A18 sort order of lists
A19 auth status
Q1 locks
Q2 unlock
Q3 campaigns
Q4 proclaim and resign
Q5 querying the leader
Q6 observing an election
E1 two errors with the code Unknown
E2 errors with messages from internal packages
E3 requests cancelled by the client
H1 /version
H2 /health, with and without alarms
H3 /livez
H4 /readyz
H5 metrics
H6 /debug/vars
H7 profiles
H8 request traces
H9 unknown paths
H10 CORS preflight requests
H11 allowed Host headers
H12 one port for gRPC and plain HTTP
G1 gateway: KV
G2 gateway: watch
G3 gateway: leases
G4 gateway: cluster membership
G5 gateway: maintenance
G6 gateway: auth
G7 gateway: locks
G8 gateway: elections
G9 JSON encoding, decoding and omitted values
G10 whitespace in responses is unspecified
G11 other HTTP methods, unknown paths and empty bodies
G12 tokens in a header
G13 gateway: snapshots
V1 /v2/keys: values
V2 /v2/keys: directories
V3 /v2/keys: conditions
V4 /v2/keys: invalid fields
V5 /v2/keys: node expiry
V6 /v2/keys: in-order keys
V7 /v2/keys: waiting for changes
V8 /v2: members and machines
N1 maximum request size
N2 maximum message size
`
    .trim()
    .split("\n")
    .map((line) => [line.slice(0, line.indexOf(" ")), line.slice(line.indexOf(" ") + 1)] as const),
);
