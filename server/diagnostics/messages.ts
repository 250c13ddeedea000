// Every sentence that a finding may be, by its code. messages-zh.ts has the same in Chinese; another language is another such
// table. What stands in braces is filled in from the finding's values: names that end in `Seconds` are shown as times, names
// that end in `Bytes` as sizes.

export const texts = {
  // --- explanations: what all of them may say ---
  "name.denied": "The user may not read what begins with {prefix}. A role of the user needs this grant.",
  "name.crowded": "More than {count} keys begin with {prefix}. Only the first of them were looked at.",
  "near.lock": "There is a lock {name}.",
  "near.election": "There is an election {name}.",
  "near.queue": "There is a queue {name}.",
  "near.service": "There is a service {name}.",
  "near.key": "There is a key {name}.",
  "near.nothing": "Nothing in the store has a similar name.",
  "history.compacted": "What was before that is compacted: the store has forgotten it.",
  "history.unread": "What was before could not be read: {reason}",

  // --- locks, read-write locks, semaphores ---
  "lock.none": "Nobody holds the lock {name}, and nobody waits for it.",
  "lock.readWrite": "{name} is a read-write lock. Reading now: {readers}, writing now: {writers}, waiting: {waiters}.",
  "lock.semaphore": "{name} is a semaphore. Taken: {taken} of {permits}, waiting: {waiters}.",
  "lock.held": "{who} holds {name}, with the fencing token {token}.",
  "lock.heldSince": "{who} holds {name}, with the fencing token {token}. It asked for it {askedSeconds} ago.",
  "holder.lease": "Its lease {lease} has {leftSeconds} of {ttlSeconds} left and is renewed for as long as it lives.",
  "lock.waiting": "{who} is number {place} in line.",
  "lock.waitingSince": "{who} is number {place} in line, for {waitedSeconds} now.",
  "line.more": "Behind them wait {count} more.",
  "lock.takeAway": "If {who} hangs, this ends its session. Everything else under that lease goes too.",
  "lock.before": "Before that {who} held it, until revision {revision}.",
  "lock.inTheWay":
    "The key {key} lies where the queue is. Locks in Go and etcdctl wait for it to be deleted; it is no part of the lock.",

  // --- elections ---
  "election.none": "Nobody leads {name}, and nobody stands for it.",
  "election.leader": "{value} leads {name}, in epoch {epoch}.",
  "election.candidate": "{value} is number {place} in line.",
  "election.before": "Before that {value} led, until revision {revision}.",

  // --- queues ---
  "queue.none": "There is no item in the queue {name}.",
  "queue.items":
    "{name} has items. Ready: {ready}, being worked at: {claimed}, not due yet: {delayed}, put aside: {poison}.",
  "queue.worker": "{who} has worked at an item for {workedSeconds}.",
  "queue.silentWorker": "{who} works at an item.",
  "queue.nobody": "Items are ready, and nobody works at any. Is a consumer running?",
  "queue.due": "The next item that is not due yet will be in {dueSeconds}.",
  "queue.poison": "An item was put aside after {failures} failures: {reason}",

  // --- services ---
  "service.none": "The service {name} has no instances.",
  "service.instance": "{address} is listed. Its lease {lease} has {leftSeconds} left unless it gives a sign of life.",
  "service.instanceSince":
    "{address} has been listed for {listedSeconds}. Its lease {lease} has {leftSeconds} left unless it gives a sign of life.",
  "service.permanent": "{address} is listed without a lease: it stays though nobody may be there.",
  "service.leaving": "{address} is saying farewell.",
  "service.more": "Further instances that are listed: {count}.",
  "service.left": "{address} left in good order, at revision {revision}.",
  "service.lost":
    "{address} went without a word, at revision {revision}: it died, was cut off for longer than its lease, or was deleted.",

  // --- leases ---
  "lease.none": "There is no lease {lease}: it ran out, was revoked, or never was.",
  "lease.badName": "{name} is no lease: expected hexadecimal digits, as quorate lease list shows them.",
  "lease.left": "The lease {lease} has {leftSeconds} of {ttlSeconds} left unless it is renewed.",
  "lease.empty": "No key lives with it.",
  "lease.hidden": "Keys live with it that the user may not read.",
  "lease.key": "{key} lives with it.",
  "lease.moreKeys": "So do {count} more keys.",
  "lease.end": "This ends the lease and deletes its keys at once.",

  // --- keys ---
  "key.none": "There is no key {key}.",
  "key.value": "{key} is {value}, written at revision {revision}. Versions since it was created: {version}.",
  "key.lease": "It lives with the lease {lease}, which has {leftSeconds} left unless it is renewed.",
  "key.before": "At revision {revision} it became {value}.",
  "key.deleted": "At revision {revision} it was deleted.",
  "key.more": "There is more history than is shown.",

  // --- the doctor: who answers ---
  "endpoint.dead": "{endpoint} does not answer: {reason}.",
  "endpoint.leaderless":
    "The member at {endpoint} runs and knows of no leader: it is cut off, or too few of the others run. Start them again. If they are lost permanently, see docs/operations/recovery.md.",
  "cluster.silent": "No member can be asked for the list of members: {reason}",
  "member.dead": "{member} does not answer at {endpoint}: {reason}.",
  "member.closed": "{member} answers, but does not tell its status: {reason}",
  "login.missing": "The cluster has accounts and tells nothing to whoever does not log in.",
  "login.refused": "The cluster does not know this user with this password.",
  "status.denied": "Members tell how they are to root alone, so some checks were left out.",
  "member.unstarted":
    "The member {id} at {urls} was added and has never started. It counts as one that does not answer.",
  "member.answers": "Members that answer: {count} of {count}, the slowest within {slowestSeconds}.",
  "member.elsewhere": "{member} advertises {url}, where it cannot be reached from here: {reason}.",
  "quorum.lost":
    "Voting members that answer: {alive} of {voters}. It takes {needed} of them to write anything: start the others again. If they are lost permanently, see docs/operations/recovery.md.",
  "quorum.hidden":
    "Voting members that answer here: {alive} of {voters}. The others run, since there is a leader, but not where this machine can reach them.",
  "quorum.bare": "Voting members that answer: {alive} of {voters}. If one more fails, nothing can be written.",
  "quorum.single": "The cluster has one voting member. While it is away, nobody can read or write.",
  "quorum.safe": "Members that may still fail before nothing can be written: {spare}.",
  "quorum.even": "There are {voters} voting members. One more would let {spare} fail instead of {spareNow}.",

  // --- the doctor: how they agree ---
  "leader.none": "No member that answers knows of a leader: they cannot reach one another, or too few of them run.",
  "leader.cutOff": "{member} knows of no leader: it is cut off from the others.",
  "leader.restless": "{member} has seen {changes} changes of leader in {upSeconds}: look at its disk and its network.",
  "leader.steady": "The leader is {member}.",
  "member.behind": "{member} is {lag} entries behind the leader.",
  "member.level": "No member is far behind the leader.",
  "learner.ready": "{member} is a learner and has caught up. It counts for the quorum once it is promoted.",
  "learner.behind": "{member} is a learner, {lag} entries behind the leader.",
  "version.mixed": "Members run different versions: {versions}. Finish the upgrade.",
  "version.features": "The cluster is at feature version {version}.",
  "version.held":
    "The cluster is held at feature version {version} by {members}. To finish the upgrade, run the new release on every member without --max-feature-version.",
  "version.same": "All run version {version}.",

  // --- the doctor: machines ---
  "clock.off": "The clock of {member} is off by at least {offSeconds}, compared with this machine.",
  "clock.here": "This machine's clock is off by at least {offSeconds}, compared with all members.",
  "clock.good": "Clocks agree, as far as answers in whole seconds can show: within {withinSeconds}.",
  "disk.slow":
    "One in a hundred writes to the log of {member} took {p99Seconds} or longer since it started. {limitSeconds} is fine.",
  "disk.full":
    "The disk of {member} is full (alarm NOSPACE). Free or add disk space, or run this command. If you delete keys first, run doctor again to get their revision. The alarm clears by itself.",
  "disk.stalled": "The storage of {member} has stalled: {reason}. Check its disk.",
  "disk.good": "Disks are fast enough: 99 of 100 writes to a log take at most {p99Seconds}.",
  "descriptors.few": "{member} has {open} files and connections open, of {most} that it may have.",
  "descriptors.good": "No member is short of file descriptors.",

  // --- the doctor: storage ---
  "space.alarm":
    "{member} has raised the alarm NOSPACE: nothing can be written. This makes room by forgetting earlier versions of keys, and ends the alarm.",
  "space.little":
    "The store of {member} has {usedBytes} of the {quotaBytes} that it may have. When it is full, nothing can be written. This forgets earlier versions of keys.",
  "space.loose":
    "{freeBytes} of the {sizeBytes} on the disk of {member} are empty. This gives them back; it does not serve meanwhile.",
  "space.good": "Stores have room: the fullest uses {percent} % of its quota.",
  "store.corrupt": "{member} has raised the alarm CORRUPT: its data differ from the others'. Compare the hashes.",

  // --- the doctor: addresses and certificates ---
  "peer.loopback":
    "{member} tells the others to reach it at {url}. There they reach themselves: give it an address of its machine.",
  "client.loopback": "{member} tells clients to reach it at {url}. On other machines that leads nowhere.",
  "peer.unreachable": "{member} cannot be reached from here at {url}, where the other members talk to it: {reason}.",
  "port.good": "All addresses of members that run accept connections from here.",
  "certificate.ended": "The certificate at {url} ended on {date}.",
  "certificate.ends": "The certificate at {url} ends on {date}, in {days} days.",
  "certificate.untrusted": "The certificate at {url} is not trusted here: {reason}.",
  "certificate.name": "The certificate at {url} is for other names: {names}.",
  "certificate.own": "The client certificate that is used here ends on {date}, in {days} days.",
  "certificate.good": "Certificates are in order. The first to end is at {url}, on {date}.",
} as const;

export type Code = keyof typeof texts;
