// etcd's client-visible behaviors, one per row, grouped by service. Cases list the rows that they cover; rows.ts maps
// the remaining rows to other tests.

/** Keyed by row ID, such as KV12 or W3. */
export const surface: ReadonlyMap<string, string> = new Map(
  `
KV1 one key, a range, everything from a key on, everything; a range that ends before it begins is empty
KV2 reads of a past revision; of the future and of what was compacted: refused
KV3 limits, and whether there is more
KV4 a count that knows neither limits nor filters
KV5 only a count
KV6 only keys
KV7 an order by something else than the key, with and without a direction
KV8 orders and targets that nobody knows
KV9 filters by revision, before the limit
KV10 reads that ask this member alone
KV11 ranges as a stream, in chunks
KV12 puts, the pair before, puts under a lease
KV13 puts that keep a value or a lease
KV14 deletions, one revision each, none where nothing goes
KV15 comparisons of each kind, over one key and over ranges
KV16 comparisons with a key that is not there
KV17 how many operations a txn may have, inside others too
KV18 a key that is written twice in one txn
KV19 operations of nothing, txns of nothing
KV20 one revision for a txn; conditions see what was before, reads what was written in it
KV21 one fault refuses the whole txn
KV22 revisions below zero
KV23 txns that only read
KV24 compactions that cannot be
KV25 compactions that are waited for
KV26 what a compaction keeps
KV27 a store that is full
KV28 a store that is said to be damaged
KV29 revisions and versions, where they begin and how they grow
W1 a watch is confirmed before its first event
W2 what is watched, and ranges that are empty
W3 ids of watches, chosen by either side
W4 beginnings in the past, the future and nowhere
W5 beginnings that were compacted
W6 the compacted revision itself
W7 one revision in one response, a thousand revisions in one batch
W8 filters
W9 the pair before
W10 responses in fragments
W11 progress by the clock
W12 progress when asked
W13 what a progress response promises
W14 cancellation
W15 who may not watch
W16 a right that ends during a watch
W17 order, without gaps and repetitions
W18 many watches that catch up
W19 the end of a stream
L1 ids of leases, chosen by either side
L2 the shortest time
L3 the longest time
L4 a revoked lease takes its keys, in one revision
L5 heartbeats, and those of leases that are gone
L6 heartbeats that do not wait for what the member has still to apply
L7 heartbeats while leadership is in doubt
L8 the time left, with and without keys
L9 the list of leases
L10 leases that end by themselves
L11 leases under a new leader
L12 checkpoints keep leader changes
L13 keys that leave a lease
S1 services and methods that are not there
S9 health by gRPC
X1 requests that want a leader to be there
X2 the client's version in its metadata
X3 where a token may stand
X4 what a learner serves
X5 the header of each response
X6 faults that have no code of their own
X7 how large messages may be
X8 how long a request may take
X9 refusals while too much waits to be applied
X10 reads that are confirmed by a majority
X11 clients that ping too often
C1 new members, and addresses that cannot be
C2 changes that would cost the majority
C3 how many learners there may be
C4 removals, also of nobody and of the last one
C5 other addresses for a member
C6 promotions, of whom and when
C7 the list of members
C8 the cluster's id
C9 who may change the cluster
M1 alarms
M2 status
M3 defragmentation while others go on
M4 the hash of everything
M5 the hash of keys at a revision
M6 how that hash is made
M7 a snapshot in pieces, with its checksum
M8 leadership that is handed over
M9 a downgrade that is checked, begun and called off
M10 who may look after a member
A1 the switch, and what it needs
A2 tokens and the accounts' revision
A3 requests without a token, and with a wrong one
A4 simple tokens
A5 JSON web tokens
A6 members without tokens
A7 users by certificate
A8 permissions and their ranges
A9 ranges that several permissions cover together
A10 the role of root
A11 root cannot be locked out
A12 what users may see of themselves
A13 users without a password
A14 what else a request reads and writes
A15 leases with keys of others
A16 passwords
A17 tokens end with their user and password
A18 the order of lists
A19 whether accounts are on
Q1 locks
Q2 locks that are given back
Q3 campaigns
Q4 leaders that proclaim and resign
Q5 who leads
Q6 a leader that is followed
E1 two faults whose code is Unknown
E2 faults in words of an inner part
E3 requests that the client gave up
H1 the version
H2 health, with and without alarms
H3 is it alive
H4 is it ready
H5 metrics
H6 what a process says of itself
H7 profiles
H8 traces of requests
H9 pages that are not there
H10 what browsers ask first
H11 hosts that a request may name
H12 one port for gRPC and plain HTTP
G1 keys by JSON
G2 watches by JSON
G3 leases by JSON
G4 members by JSON
G5 maintenance by JSON
G6 accounts by JSON
G7 locks by JSON
G8 elections by JSON
G9 how values are written, read and left out
G10 spaces in answers, which nobody may depend on
G11 other methods, other names, no message
G12 tokens in a header
G13 a snapshot by JSON
V1 /v2/keys: values
V2 /v2/keys: directories
V3 /v2/keys: conditions
V4 /v2/keys: fields that make no sense
V5 /v2/keys: nodes that end
V6 /v2/keys: keys in order
V7 /v2/keys: waiting for changes
V8 /v2: members and machines
N1 the largest request
N2 the largest message
`
    .trim()
    .split("\n")
    .map((line) => [line.slice(0, line.indexOf(" ")), line.slice(line.indexOf(" ") + 1)] as const),
);
