// The English message template of each finding code. Placeholders in braces are replaced with the finding's values:
// names that end in `Seconds` are formatted as durations, and names that end in `Bytes` as sizes.

export const texts = {
  // --- explain: common ---
  "name.denied": "Permission denied for {prefix}. Grant read permission to one of the user's roles.",
  "name.truncated": "More than {count} keys have the prefix {prefix}. Only the first {count} were checked.",
  "near.lock": "Found a lock named {name}.",
  "near.election": "Found an election named {name}.",
  "near.queue": "Found a queue named {name}.",
  "near.service": "Found a service named {name}.",
  "near.key": "Found a key named {name}.",
  "near.nothing": "No similar name was found.",
  "history.compacted": "Earlier history has been compacted.",
  "history.unread": "Failed to read earlier history: {reason}",

  // --- locks, read-write locks, semaphores ---
  "lock.none": "Lock {name} has no holder and no waiters.",
  "lock.readWrite": "{name} is a read-write lock. Readers: {readers}, writers: {writers}, waiters: {waiters}.",
  "lock.semaphore": "{name} is a semaphore. Permits in use: {taken} of {permits}, waiters: {waiters}.",
  "lock.held": "{who} holds {name} with fencing token {token}.",
  "lock.heldSince": "{who} holds {name} with fencing token {token}, requested {askedSeconds} ago.",
  "holder.lease": "Its lease {lease} expires in {leftSeconds} unless it is renewed (TTL {ttlSeconds}).",
  "lock.waiting": "{who} is waiting at position {place}.",
  "lock.waitingSince": "{who} has been waiting at position {place} for {waitedSeconds}.",
  "waiters.more": "{count} more are waiting.",
  "lock.revoke": "If {who} is stuck, revoke its lease. This also deletes all other keys attached to the lease.",
  "lock.before": "{who} held the lock until revision {revision}.",
  "lock.foreignKey":
    "Key {key} is under the lock's prefix but is not part of the lock. The Go client and etcdctl will block until it is deleted.",

  // --- elections ---
  "election.none": "Election {name} has no leader and no candidates.",
  "election.leader": "{value} is the leader of {name} (epoch {epoch}).",
  "election.candidate": "{value} is a candidate at position {place}.",
  "election.before": "{value} was the leader until revision {revision}.",

  // --- queues ---
  "queue.none": "Queue {name} is empty.",
  "queue.items":
    "Queue {name}: {ready} ready, {claimed} in flight, {delayed} delayed, {deadLetters} in the dead letter queue.",
  "queue.worker": "{who} has been processing an item for {workedSeconds}.",
  "queue.anonymousWorker": "{who} is processing an item.",
  "queue.idle": "Items are ready, but none is being processed. Check that a consumer is running.",
  "queue.due": "The next delayed item is due in {dueSeconds}.",
  "queue.deadLetter": "An item was moved to the dead letter queue after {failures} failures: {reason}",

  // --- services ---
  "service.none": "Service {name} has no instances.",
  "service.instance": "{address} is registered. Its lease {lease} expires in {leftSeconds} unless it is renewed.",
  "service.instanceSince":
    "{address} has been registered for {listedSeconds}. Its lease {lease} expires in {leftSeconds} unless it is renewed.",
  "service.permanent": "{address} is registered without a lease, so it remains listed if it crashes.",
  "service.leaving": "{address} is deregistering.",
  "service.unhealthy": "{address} is unhealthy and receives no traffic: {reason}",
  "service.drained": "{address} is drained and receives no traffic until it is resumed.",
  "service.persistent": "{address} is a persistent instance and receives traffic.",
  "service.noChecker": "No health checker is running for service {name}, so its instances keep their last status.",
  "service.more": "{count} more instances are registered.",
  "service.left": "{address} deregistered gracefully at revision {revision}.",
  "service.lost":
    "{address} was removed at revision {revision} without deregistering: its lease expired or its key was deleted.",

  // --- leases ---
  "lease.none": "Lease {lease} was not found. It may have expired or been revoked.",
  "lease.badName": "Invalid lease ID {name}: expected hexadecimal digits, as printed by quorate lease list.",
  "lease.left": "Lease {lease} expires in {leftSeconds} unless it is renewed (TTL {ttlSeconds}).",
  "lease.empty": "No keys are attached.",
  "lease.hidden": "The user lacks permission to read some of the attached keys.",
  "lease.key": "Key {key} is attached.",
  "lease.moreKeys": "{count} more keys are attached.",
  "lease.end": "Revoking the lease deletes its keys immediately.",

  // --- keys ---
  "key.none": "Key {key} does not exist.",
  "key.value": "{key} is {value} (revision {revision}, version {version}).",
  "key.lease": "It is attached to lease {lease}, which expires in {leftSeconds} unless it is renewed.",
  "key.before": "It was set to {value} at revision {revision}.",
  "key.deleted": "It was deleted at revision {revision}.",
  "change.request": "Changed by {who} at {time}.",
  "change.revoked": "The lease was revoked by {who} at {time}.",
  "change.expired": "The lease expired at {time}.",
  "change.time": "Changed at {time}.",
  "key.more": "Older versions are not shown.",

  // --- doctor: reachability ---
  "endpoint.dead": "{endpoint} is unreachable: {reason}.",
  "endpoint.leaderless":
    "The member at {endpoint} has no leader: it is partitioned, or the cluster has lost its quorum. Restart the other members. If they are lost permanently, see docs/operations/recovery.md.",
  "cluster.unreachable": "Failed to list the members: {reason}",
  "member.dead": "{member} is unreachable at {endpoint}: {reason}.",
  "member.closed": "{member} is reachable, but its status request failed: {reason}",
  "login.missing": "Auth is enabled, and no credentials were given.",
  "login.failed": "Authentication failed: invalid username or password.",
  "status.denied": "Some checks were skipped, because reading member status requires the root role.",
  "member.unstarted": "Member {id} at {urls} was added but has never started. It counts as unavailable.",
  "member.reachable": "{count} of {count} members are reachable; the slowest responded in {slowestSeconds}.",
  "member.elsewhere": "{member} advertises {url}, which is unreachable from this host: {reason}.",
  "quorum.lost":
    "Quorum is lost: {alive} of {voters} voting members are reachable, and writes require {needed}. Restart the other members. If they are lost permanently, see docs/operations/recovery.md.",
  "quorum.hidden":
    "{alive} of {voters} voting members are reachable from this host. The cluster has a leader, so a quorum is running.",
  "quorum.bare": "{alive} of {voters} voting members are reachable. One more failure will lose the quorum.",
  "quorum.single": "The cluster has one voting member and cannot tolerate a failure.",
  "quorum.safe": "Member failures that the cluster can tolerate: {spare}.",
  "quorum.even":
    "The cluster has {voters} voting members. Adding one would raise its fault tolerance from {spareNow} to {spare}.",

  // --- doctor: consensus ---
  "leader.none": "No reachable member has a leader: the members are partitioned, or too few are running.",
  "leader.partitioned": "{member} has no leader: it is partitioned from the other members.",
  "leader.flapping": "{member} has seen {changes} leader changes in {upSeconds}. Check its disk and network latency.",
  "leader.stable": "The leader is {member}.",
  "member.behind": "{member} is {lag} entries behind the leader.",
  "member.inSync": "No member is far behind the leader.",
  "learner.ready": "{member} is a learner and has caught up. Promote it to make it a voting member.",
  "learner.behind": "{member} is a learner, {lag} entries behind the leader.",
  "version.mixed": "Members run different versions: {versions}. Finish the upgrade.",
  "version.features": "The cluster is at feature version {version}.",
  "version.held":
    "The cluster is held at feature version {version} by {members}. To finish the upgrade, run the new release on every member without --max-feature-version.",
  "version.same": "All members run version {version}.",

  // --- doctor: hosts ---
  "clock.off": "The clock of {member} differs from this host's by at least {offSeconds}.",
  "clock.here": "This host's clock differs from every member's by at least {offSeconds}.",
  "clock.good": "Clock skew is at most {withinSeconds} (measured with a resolution of 1 s).",
  "disk.slow":
    "The WAL fsync latency (p99) of {member} since startup is {p99Seconds}; it should be below {limitSeconds}.",
  "disk.full":
    "The disk of {member} is full (alarm NOSPACE). Free or add disk space, or run this command. If you delete keys first, run doctor again to get their revision. The alarm clears by itself.",
  "disk.stalled": "The storage of {member} has stalled: {reason}. Check its disk.",
  "disk.good": "WAL fsync latency (p99) is at most {p99Seconds}.",
  "descriptors.few": "{member} uses {open} of its {most} file descriptors.",
  "descriptors.good": "All members have enough file descriptors.",

  // --- doctor: storage ---
  "space.alarm":
    "{member} has raised the NOSPACE alarm, so writes are rejected. Compact the history, defragment, and disarm the alarm.",
  "space.low":
    "The store of {member} uses {usedBytes} of its {quotaBytes} quota. Writes are rejected at the quota; compact the history and defragment.",
  "space.fragmented":
    "Defragmenting {member} would reclaim {freeBytes} of {sizeBytes}. On etcd, the member does not serve requests during defragmentation.",
  "space.good": "The largest store uses {percent}% of its quota.",
  "store.corrupt":
    "{member} has raised the CORRUPT alarm: its data differs from the other members'. Compare the hashes.",

  // --- doctor: addresses and certificates ---
  "peer.loopback":
    "{member} advertises the loopback peer URL {url}, which members on other hosts cannot reach. Set a routable address.",
  "client.loopback": "{member} advertises the loopback client URL {url}, which clients on other hosts cannot reach.",
  "peer.unreachable": "The peer URL {url} of {member} is unreachable from this host: {reason}.",
  "port.good": "All URLs of the running members accept connections from this host.",
  "certificate.expired": "The certificate at {url} expired on {date}.",
  "certificate.expiring": "The certificate at {url} expires on {date}, in {days} days.",
  "certificate.untrusted": "The certificate at {url} is not trusted: {reason}.",
  "certificate.name": "The certificate at {url} does not match its hostname; it is valid for {names}.",
  "certificate.own": "The client certificate expires on {date}, in {days} days.",
  "certificate.good": "All certificates are valid. The first to expire is at {url}, on {date}.",
} as const;

export type Code = keyof typeof texts;
