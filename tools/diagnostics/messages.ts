// The English message template of each finding code. Placeholders in braces are replaced with the finding's values:
// names that end in `Seconds` are formatted as durations, and names that end in `Bytes` as sizes.

export const texts = {
  // --- explain: common ---
  "name.denied": "Permission denied for {prefix}. Grant read permission to one of the user's roles.",
  "name.truncated": "More than {count} keys have the prefix {prefix}. Only the first {count} were checked.",
  "near.lock": "Found a lock named {name}.",
  "near.election": "Found an election named {name}.",
  "near.queue": "Found a queue named {name}.",
  "near.shards": "Found a set of shards named {name}.",
  "near.service": "Found a service named {name}.",
  "near.key": "Found a key named {name}.",
  "near.nothing": "No similar name was found.",
  "history.compacted": "Earlier history has been compacted.",
  "history.unread": "Failed to read earlier history: {reason}",

  // --- locks, read-write locks, semaphores ---
  "lock.none": "Lock {name} has no holder and no waiters.",
  "lock.readWrite": "{name} is a read-write lock. Readers: {readers}, writers: {writers}, waiters: {waiters}.",
  "lock.semaphore": "{name} is a semaphore. Permits in use: {taken} of {permits}, waiters: {waiters}.",
  "lock.mixed": "{name} is used as several kinds of lock, which exclude each other.",
  "lock.held": "{who} holds {name} with fencing token {token} or higher.",
  "lock.heldSince": "{who} holds {name} with fencing token {token} or higher, requested {askedSeconds} ago.",
  "holder.lease": "Its lease {lease} expires in {leftSeconds} unless it is renewed (TTL {ttlSeconds}).",
  "lock.waiting": "{who} is waiting at position {place}.",
  "lock.waitingSince": "{who} has been waiting at position {place} for {waitedSeconds}.",
  "waiters.more": "{count} more are waiting.",
  "lock.revoke":
    "If {who} is stuck, revoke its lease. This also deletes all other keys attached to the lease. With auth enabled, run the command as root or as the lease's owner.",
  "lock.before": "{who} held the lock until revision {revision}.",
  "lock.foreignKey":
    "Key {key} is under the lock's prefix but is not part of the lock. The Go client and etcdctl will block until it is deleted.",

  // --- elections ---
  "election.none": "Election {name} has no leader and no candidates.",
  "election.singleton": "{name} is a singleton. Its leader runs the task.",
  "election.schedule": "{name} is a schedule. Its leader starts the runs.",
  "election.leader": "{value} is the leader of {name} (epoch {epoch}).",
  "election.candidate": "{value} is a candidate at position {place}.",
  "election.before": "{value} was the leader until revision {revision}.",

  // --- queues ---
  "queue.none": "Queue {name} is empty.",
  "queue.items":
    "Queue {name}: {ready} ready, {claimed} in flight, {delayed} delayed, {deadLetters} in the dead letter queue.",
  "queue.worker": "{who} has been processing an item for {workedSeconds}.",
  "queue.anonymousWorker": "{who} is processing an item.",
  "queue.idle": "Queue {name} has ready items, but no consumer is running or taking them. Start one.",
  "queue.paused": "Queue {name} was paused by {by}.",
  "queue.pauseIgnored": "{who} takes items of the paused queue {name}. Upgrade its quorate-client.",
  "queue.unusable": "Queue {name} cannot be used: {reason}.",
  "queue.slow":
    "{who} has been processing an item of queue {name} for {workedSeconds}. If the handler hangs, restart that process and set runTimeout.",
  "queue.waiting":
    "An item of queue {name} has waited for a worker for {waitedSeconds}. Check that the consumers are running, or add workers.",
  "queue.deadLetters":
    "Queue {name} has {count} dead letters. Once their cause is fixed, quorate queue retry requeues them.",
  "workloads.truncated":
    "The store has too many keys or leases to search all of them, so some queues, schedules or shards may not have been checked.",
  "workloads.unread": "Not all queues, schedules, shards and services were checked: {reason}.",
  "queue.due": "The next delayed item is due in {dueSeconds}.",
  "queue.deadLetter": "Item {id} became a dead letter after {failures} failures: {reason}",
  "queue.moreDeadLetters": "Dead letters that are not listed: {count}.",

  // --- shards ---
  "shards.none": "No set of shards is named {name}.",
  "shards.fixed": "{name} has a fixed count of shards. Shards: {count}, members: {members}.",
  "shards.named": "{name} has shards that are added by ID. Shards: {count}, members: {members}.",
  "shards.noCount": "The count key of {name} was deleted. No shard is assigned until a member writes it again.",
  "shards.owner": "{who} owns shard {id}, with fencing token {token}.",
  "shards.noOwner": "Shard {id} has no owner.",
  "shards.unknown": "Shard {id} does not exist.",
  "shards.unowned": "Shards without an owner: {count} ({ids}). If this lasts, check the logs of the members.",
  "shards.noMember": "Shards without an owner: {count} ({ids}). Start a member, because there is none.",
  "shards.member": "{who} is a member. Owned shards: {count}.",
  "shards.blocked":
    "{who} takes no shards, because its tasks keep failing or tasks of a lost session still run. Check the log of that process.",
  "shards.leaving":
    "{who} is no longer a member, but still owns these shards: {ids}. If its shutdown hangs, stop that process.",
  "shards.stuck":
    "On {who}, the tasks of these shards ignore their signals: {ids}. The shards cannot move until the tasks return or the process stops.",
  "shards.failing":
    "The task of shard {id} was restarted on {who}. Consecutive failures before the last restart: {failures}. Check the log of that process.",
  "shards.unhealthy":
    "Shards of {name} whose tasks have recently failed or are stuck: {count} of {total}. Members that take no shards: {blocked}.",
  "shards.more": "{count} more are not listed.",

  // --- services ---
  "service.none": "Service {name} has no instances under {prefix}.",
  "service.listed": "Instances that receive traffic: {count}.",
  "service.permanent": "{address} is registered without a lease, so it remains listed if it crashes.",
  "service.leaving": "{address} is deregistering.",
  "service.unhealthy": "{address} is unhealthy and receives no traffic: {reason}",
  "service.drained": "{address} is drained and receives no traffic until it is resumed.",
  "service.noChecker": "No health checker is running for service {name}, so its instances keep their last status.",
  "config.invalid":
    "Service {name} has rejected its configuration, and new instances will fail to start. Instances that keep earlier values: {count}. Correct {settings}.",
  "config.invalidWithFallback":
    "Service {name} has rejected its configuration, and new instances will fail to start unless they have a lastGood file or another valid release. Instances that use earlier values: {count}. Correct {settings}.",
  "config.applyFailed":
    "The apply callback of service {name} fails for its configuration, and new instances may fail to start. Instances that keep earlier values: {count}. See their logs for the error, and check {settings}.",
  "config.unavailable":
    "Service {name} runs on a fallback configuration, because it has not been able to read {settings}. Instances: {count}. See their logs for the error.",
  "config.truncated": "The registry has too many keys to search all of them for rejected configurations.",
  "service.more": "{count} more instances need attention.",
  "xds.grpc": "gRPC clients of {target} get {shares}.",
  "xds.envoy": "Envoy routes the host {host} to {shares}.",
  "xds.envoyAmbiguous": "Envoy routes the host {host} to {shares}, unless another service has the same host.",
  "xds.settings": "Envoy uses the settings {settings}.",
  "xds.otherSettings": "Envoy ignores the settings of {address}, because they differ from those of other instances.",
  "xds.invalidSettings": "Envoy ignores the settings of {address}: {reason}.",
  "xds.noHost": "Envoy has no route to {name}, because that name is not a valid host name.",
  "xds.local": "xDS clients do not get {address}, because it is a Unix socket or has an IPv6 zone.",
  "xds.noPort": "xDS clients do not get {address}, because it has no port.",
  "xds.noWeight": "xDS clients do not get {address}, because its weight is 0.",
  "xds.hostName": "xDS clients get {address} only if the registry server can resolve its host name.",
  "service.left": "{address} was deregistered or drained at revision {revision}.",
  "service.lost":
    "{address} was removed at revision {revision} without deregistering: its lease expired or its key was deleted.",

  // --- leases ---
  "lease.none": "Lease {lease} was not found. It may have expired or been revoked.",
  "lease.badName": "Invalid lease ID {name}: expected hexadecimal digits, as printed by quorate lease list.",
  "lease.left": "Lease {lease} expires in {leftSeconds} unless it is renewed (TTL {ttlSeconds}).",
  "lease.outside": "It has keys outside the namespace {namespace}.",
  "lease.empty": "No keys are attached.",
  "lease.hidden": "The user lacks permission to read some of the attached keys.",
  "lease.key": "Key {key} is attached.",
  "lease.moreKeys": "{count} more keys are attached.",
  "lease.end":
    "Revoking the lease deletes its keys immediately. With auth enabled, run the command as root or as the lease's owner.",

  // --- who made a change ---
  "change.request": "Changed by {who} at {time}.",
  "change.revoked": "The lease was revoked by {who} at {time}.",
  "change.expired": "The lease expired at {time}.",
  "change.time": "Changed at {time}.",

  // --- doctor: reachability ---
  "endpoint.dead": "{endpoint} is unreachable: {reason}.",
  "endpoint.default": "If the cluster is at another address, pass its client URLs with --endpoints.",
  "endpoint.leaderless":
    "The member at {endpoint} is running, but has no leader: it is partitioned, the cluster has lost its quorum, or its log says that it is a copy of a member. Start the members that are down, and check the network between the members. After a restore, leave the old members stopped: the restored one waits about a minute before it serves.",
  "endpoint.peers": "The member at {endpoint} cannot connect to {count} of its {peers} peers.",
  "endpoint.learner": "{endpoint} is a learner, which cannot list the members. Add a voting member to --endpoints.",
  "endpoint.foreign":
    "{endpoint} belongs to a different cluster than the other endpoints. Remove it from the endpoints of all clients.",
  "tls.scheme": "A member is running at {url}, but its URL is {corrected}.",
  "tls.advertisedScheme":
    "A member advertises {url}, but serves {corrected}. Correct its --advertise-client-urls and restart it.",
  "tls.clientRejected":
    "The member at {url} is running, but rejected this client: {reason}. Pass a valid client certificate with --cert and --key.",
  "cluster.unreachable": "Failed to list the members: {reason}",
  "member.dead":
    "{member} is unreachable at {endpoint}: {reason}. Start it if it has stopped. If it exits or is still running, its log gives the cause. If its address has changed, restart it and run doctor again.",
  "member.repairing":
    '{member} is running, but its data is unusable, and it waits for its repair: {reason}. Its log names the damage. If this reason persists, see "Corruption" in docs/operations/recovery.md.',
  "member.moved":
    "{member} is running at {urls}, but its peers dial {registered}. If its address has changed, run this command. If that process uses a copy of the member's disk, stop it instead: a copy can lose acknowledged writes.",
  "member.movedAlone":
    "{member} advertises the peer URL {urls}, but is registered at {registered}, which is unreachable. New members cannot join until you run this command.",
  "quorum.moved":
    "Members have new addresses, and the cluster has no quorum to register them. Unless one of them is a copy of a member, restart every member with --moved-members={moves} and remove that flag once quorate member list shows the new URLs. No data is lost.",
  "member.replace":
    "Only if {member} or its data is lost permanently: run this command, move any files in its --data-dir and --wal-dir aside, and start the member with the variables that the command prints.",
  "member.rejoin":
    "Only if {member} or its data is lost permanently: run this command, move any files in its --data-dir and --wal-dir aside, and start the member with the --join and --token flags that the command prints, and without init.",
  "member.hidden":
    "{member} is running and connected to its peers, but its client URL {endpoint} fails from this host: {reason}. Correct its --advertise-client-urls or --listen-client-urls and restart it, or open the firewall.",
  "member.unresponsive":
    "{member} accepts connections, but does not respond: its process is paused or overloaded, or it is an etcd member that started without a quorum. Resume or restart it, and start any members that are down.",
  "member.starting":
    "{member} is running, but does not serve clients yet: it is catching up, or waiting after a restore or a forced start. Its log shows the progress.",
  "member.closed": "{member} is reachable, but its status request failed: {reason}",
  "member.error": "{member} reports an error: {reason}. Its log gives the remedy.",
  "login.missing": "Auth is enabled, and no credentials were given.",
  "login.failed": "Authentication failed: invalid username or password.",
  "status.denied": "Some checks were skipped, because reading member status requires the root role.",
  "member.unstarted":
    "Member {id} at {urls} was added but has never started. Start it, or remove it with this command.",
  "member.reachable": "{count} of {count} members are reachable; the slowest responded in {slowestSeconds}.",
  "member.elsewhere":
    "{member} is running, but advertises {url}, which fails from this host: {reason}. Correct its --advertise-client-urls and restart it, or open the firewall.",
  "quorum.lost":
    "Quorum is lost: {alive} of {voters} voting members are reachable, and writes require {needed}. Start the members that are down; that loses no data.",
  "quorum.damaged":
    "Quorum is lost: {damaged} of {voters} voting members have unusable data, so too few are left to repair them. The cluster does not recover by itself, unless their logs show a read error that passes.",
  "quorum.force":
    'Only if the other members are lost or damaged: follow "Losing the quorum" in docs/operations/recovery.md, with {member} as the survivor. That backs it up and starts it with --force-new-cluster. Writes that it lacks are lost.',
  "quorum.unknown":
    "The other members may still have a quorum. To check, pass the client URLs of all {size} members with --endpoints.",
  "quorum.hidden":
    "{alive} of {voters} voting members are reachable from this host. The cluster has a leader, so a quorum is running.",
  "quorum.bare": "{alive} of {voters} voting members are running. One more failure will lose the quorum.",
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
  "learner.dead":
    "The learner {member} is unreachable at {endpoint}: {reason}. Start it, or remove it with this command.",
  "version.mixed": "Members run different versions: {versions}. Finish the upgrade.",
  "version.features": "The cluster is at feature version {version}.",
  "version.held":
    "The cluster is held at feature version {version} by {members}. To finish the upgrade, run the new release on every member without --max-feature-version.",
  "version.same": "All members run version {version}.",

  // --- doctor: hosts ---
  "clock.off":
    "The clock of {member} differs from this host's by at least {offSeconds}: it reads {time}. Enable NTP on both hosts.",
  "clock.here":
    "This host's clock differs from every member's by at least {offSeconds}: it reads {time}. Enable NTP on this host.",
  "clock.tls":
    "The clock of this host or of the member at {url} is wrong: TLS fails, although the certificate is valid by one of them ({reason}). Correct the clock, and keep the certificates.",
  "clock.good": "Clock skew is at most {withinSeconds} (measured with a resolution of 1 s).",
  "disk.slow":
    "The WAL fsync latency (p99) of {member} since startup is {p99Seconds}; it should be below {limitSeconds}.",
  "disk.full": "The disk of {member} is full (alarm NOSPACE). Free or add disk space; the alarm then clears by itself.",
  "disk.compact":
    "The store uses {usedBytes} of the full disk. Discarding its history with this command may free enough space.",
  "disk.low":
    "The disk of {member} has {freeBytes} free of {totalBytes}. Free or add disk space before it rejects writes.",
  "disk.stalled": "The storage of {member} has stalled: {reason}. Check its disk.",
  "disk.good": "WAL fsync latency (p99) is at most {p99Seconds}.",
  "descriptors.few":
    "{member} uses {open} of its {most} file descriptors. Raise its limit (LimitNOFILE, ulimit -n) and restart it.",
  "descriptors.good": "All members have enough file descriptors.",

  // --- doctor: storage ---
  "space.alarm":
    "The NOSPACE alarm is raised for {member}, so writes are rejected. This command discards the history, defragments, and disarms the alarm. If the alarm returns, run doctor again.",
  "space.low":
    "The store of {member} uses {usedBytes} of its {quotaBytes} quota. Writes are rejected at the quota; compact the history and defragment.",
  "space.live":
    "The store of {member} uses {usedBytes} of its {quotaBytes} quota. Compaction cannot free enough, and writes are rejected at the quota. Delete keys, or restart each member with a larger --quota-backend-bytes. Then run doctor again.",
  "space.fragmented":
    "Defragmenting {member} would reclaim {freeBytes} of {sizeBytes}. On etcd, the member does not serve requests during defragmentation.",
  "space.good": "The largest store uses {percent}% of its quota.",
  "store.corrupt":
    "The data of {member} is corrupt (alarm CORRUPT), so writes are rejected. Run this command, move the files in its --data-dir and --wal-dir aside, and start the member with the variables that the command prints.",
  "store.corruptRejoin":
    "The data of {member} is corrupt (alarm CORRUPT), so writes are rejected. Run this command, move the files in its --data-dir and --wal-dir aside, and start the member with the --join and --token flags that the command prints, and without init.",
  "store.repaired":
    "The data of {member} was corrupt or lost, and the cluster began to repair it at {time}. Check that machine's disk and memory; its log names the cause.",
  "store.corruptRemoved": "The CORRUPT alarm of the removed member {member} still blocks writes. Disarm it.",
  "store.diverged":
    'The CORRUPT alarm blocks writes, and no majority of the members is known to be intact. Start the members that are down, and wait a few minutes: Quorate disarms the alarm once all voters pass a scrub and agree, and the leader logs those that fail. If the alarm stays, follow "Losing the quorum" in docs/operations/recovery.md, which continues from an intact member or a backup. Writes that it lacks are lost.',
  "schedule.blocked":
    "A run of schedule {name} has been in progress on {who} for {runningSeconds} and blocks the next slot. If it hangs, restart that process, set runTimeout, and make the run stop when its signal aborts.",
  "schedule.slow":
    "A run of schedule {name} has been in progress on {who} for {runningSeconds}. If it hangs, restart that process, set runTimeout, and make the run stop when its signal aborts.",
  "schedule.late":
    "The next slot of schedule {name} was due {lateSeconds} ago and has not started. Check the log and the clock of its leader.",
  "schedule.unattended":
    "No instance runs schedule {name}, whose next slot was due {lateSeconds} ago. Start one, or delete a retired schedule with 'quorate job delete'.",
  "job.failed": "The last run of job {name} failed on {who} with {error}.",
  "job.failing":
    "The last {count} runs of job {name} have failed, the latest on {who} with {error}. The log of that process has the message.",
  "job.interrupted":
    "The last run of job {name} was cut short by a shutdown of {who}. Check whether its work was done.",
  "schedule.patternsDiffer":
    "The instances of job {name} disagree on its pattern, and only that of the leader runs: {patterns}. Unless a deploy is in progress, give each job its own name.",
  "job.paused": "Job {name} was paused by {who}.",
  "job.pauseIgnored": "Job {name} is paused, but the SDK of {who} ignores that. Upgrade or stop that process.",
  "schedule.timedOut": "The last finished run of schedule {name} exceeded its runTimeout.",
  "user.exhausted":
    "The user {user} has exhausted its share of {resources} on {members}, so it is denied more. This command shows what it holds. Stop its clients, delete it with 'quorate app delete' or 'quorate user delete', or raise --memory-budget-bytes.",
  "user.low":
    "The user {user} holds almost its whole share of {resources} on {members}. This command shows what it holds. If it needs more, raise --memory-budget-bytes.",
  "user.unauthenticated":
    "Connections without a valid user have reached their share of {resources} on {members}, so old ones are closed for new ones. The log line 'closed an unauthenticated connection' gives their address.",
  "quota.keys":
    "The prefix {prefix} has {keys} of the {maxKeys} keys that its quota allows. Delete keys, or double the quota with this command.",
  "quota.bytes":
    "The prefix {prefix} uses {usedBytes} of its {maxBytes} quota. Delete keys, or double the quota with this command.",
  "backup.failing":
    "Scheduled backups are failing on {member}. Make its --backup-location writable, and check its free space; the log line 'failed to save backup' gives the cause. Until then, this command saves a backup here.",
  "backup.stale":
    "No backup has succeeded for {ageSeconds}, although one is due every {intervalSeconds}. The leader saves each backup first, so set --backup-location on every member. Until then, this command saves a backup here.",
  "backup.partial":
    "{member} has no --backup-location, although other members do. Backups are late while it is the leader, so restart it with that flag.",
  "backup.foreign":
    "The backup location holds backups that this cluster did not save ({count}). They are never pruned, and a restore has to name its file. Give each cluster its own --backup-location, and archive the files from before a restore or a forced start; quorate snapshot list shows them.",
  "backup.noCas":
    "Snapshots do not contain the current CAs, so every client would need a new certificate after a restore. Run quorate cert create-recovery-key on a member; if you are replacing the CAs, do so after the restarts.",
  "backup.local":
    "Each member saves a backup in its data directory every {intervalSeconds}. These backups do not survive the loss of the machines or their volumes. Set --backup-location to S3 or a shared volume.",
  "backup.good": "Backups are scheduled every {intervalSeconds}, and none is overdue.",

  // --- doctor: addresses and certificates ---
  "peer.loopback":
    "{member} advertises the loopback peer URL {url}, which members on other hosts cannot reach. Restart it with a routable address in --listen-peer-urls, and update its peer URL.",
  "client.loopback":
    "{member} advertises the loopback client URL {url}, which clients on other hosts cannot reach. Restart it with a routable address in --advertise-client-urls.",
  "peer.unreachable": "The peer URL {url} of {member} is unreachable from this host: {reason}.",
  "peer.partitioned":
    "{from} and {to} are running, but cannot connect to each other at {fromUrls} and {toUrls}. Repair the network between them; if it works, check their peer certificates.",
  "peer.oneWay":
    "{from} cannot connect to {to} at {toUrls}, although both are running. Allow connections in that direction; if they are allowed, check that peer URL and its certificate. If the URL is new, {from} may know only the old one: restart it with --moved-members.",
  "peer.connected": "All members are connected to each other.",
  "port.good": "All client URLs accept connections from this host.",
  "context.outdated":
    "The client {user} at {address} cannot start again: no endpoint in its file {path} works, and the file is read-only or not on a volume. Set the current endpoints with quorate context set, and deploy the file again.",
  "certificate.expired":
    "The certificate at {url} expired on {date}. Replace its certificate and key files; no restart is needed.",
  "certificate.expiring":
    "The certificate at {url} expires on {date}, in {leftSeconds}. Replace its certificate and key files; no restart is needed. If it should have been renewed automatically, the member's log gives the cause.",
  "certificate.caExpired":
    "The CA certificate {name} expired on {date}. Renew it, and replace it in the CA files of all members and clients.",
  "certificate.caExpiring":
    "The CA certificate {name} expires on {date}, in {leftSeconds}, and with it every certificate that it issued. Renew it, and replace it in the CA files of all members and clients.",
  "certificate.file":
    "A certificate in the {flag} of {member} is valid only until {date}. Replace it; no restart is needed.",
  "certificate.untrusted":
    "The certificate at {url} is not trusted: {reason}. Pass the cluster's CA certificate with --cacert.",
  "certificate.name":
    "The certificate at {url} does not match its hostname; it is valid for {names}. Use one of these names, or reissue it.",
  "certificate.client":
    "The client {user} at {address} has a certificate that is valid only until {date}, and cannot start after that. It is not renewed, or a restart loses the renewal, as with a read-only or copied file. Give it a new one. If you have, restart it or revoke the old one to clear this finding.",
  "certificate.issued":
    "The certificate that was issued to {user} is valid only until {date}, and no client has renewed it. Replace it, or revoke it if it is no longer used.",
  "certificate.original":
    "A file that was issued to {user} is valid only until {date}. That user has stored renewals or a newer file, so this matters only if you still use or deploy the original file; then replace that.",
  "certificate.own": "The client certificate expires on {date}, in {leftSeconds}. Issue a new one.",
  "certificate.ownExpired": "The client certificate expired on {date}. Issue a new one.",
  "certificate.good": "All certificates are valid. The first to expire is at {url}, on {date}.",

  "rotation.unfinished":
    "The replacement of the CAs is unfinished, so no member can join and no client certificate is renewed. The next step is quorate cert rotate-ca {step}, which has not taken effect on {members}.",
  "rotation.clientsFirst":
    "The replacement of the CAs is unfinished, so no member can join and no client certificate is renewed. The next step is to give new files to the clients that depend on the old CA. Only then run quorate cert rotate-ca {step}, which has not taken effect on {members}.",
  "rotation.restart":
    "The replacement of the CAs is unfinished, because connections with old certificates may still be open. Restart {members}, one at a time.",
  "rotation.trust": "The files of the client {client} do not trust the new CA. Give it new ones before the step sign.",
  "rotation.certificate":
    "The client {client} has a certificate from the old CA. Give it a new one after the step sign and before the step finish.",
  "rotation.reconnect":
    "The client {client} is connected with files that depend on the old CA, and its user has newer ones. Check that it has those, or it will be locked out. Restarting it clears this warning.",
  "rotation.lockedOut":
    "A certificate of the client {client} depends on a CA that was replaced, so a process that still has those files cannot connect again. Give it new ones, or revoke the certificate if it is no longer used. After a restore, the cluster does not know the files that were issued since the snapshot.",
} as const;

export type Code = keyof typeof texts;
