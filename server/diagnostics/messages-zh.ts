// The templates of messages.ts in Simplified Chinese. A test checks that the codes and placeholders match.
import type { Code } from "./messages.ts";

export const messagesZh = {
  // --- explain: common ---
  "name.denied": "该用户无权读取以 {prefix} 开头的键。需要为该用户的某个角色授予此权限。",
  "name.truncated": "以 {prefix} 开头的键超过 {count} 个，只检查了其中最前面的部分。",
  "near.lock": "存在名为 {name} 的锁。",
  "near.election": "存在名为 {name} 的选举。",
  "near.queue": "存在名为 {name} 的队列。",
  "near.service": "存在名为 {name} 的服务。",
  "near.key": "存在键 {name}。",
  "near.nothing": "存储中没有名称相近的内容。",
  "history.compacted": "更早的历史已被压缩，存储中不再保留。",
  "history.unread": "无法读取更早的历史：{reason}",

  // --- locks, read-write locks, semaphores ---
  "lock.none": "锁 {name} 无人持有，也无人等待。",
  "lock.readWrite": "{name} 是读写锁。正在读：{readers}，正在写：{writers}，等待中：{waiters}。",
  "lock.semaphore": "{name} 是信号量。已占用：{taken}/{permits}，等待中：{waiters}。",
  "lock.held": "{who} 持有 {name}，隔离令牌为 {token}。",
  "lock.heldSince": "{who} 持有 {name}，隔离令牌为 {token}。它于 {askedSeconds}前发出请求。",
  "holder.lease": "其租约 {lease} 还剩 {leftSeconds}（共 {ttlSeconds}），只要持有者存活就会续期。",
  "lock.waiting": "{who} 排在第 {place} 位。",
  "lock.waitingSince": "{who} 排在第 {place} 位，已等待 {waitedSeconds}。",
  "waiters.more": "其后还有 {count} 个在等待。",
  "lock.revoke": "如果 {who} 已卡死，此命令会结束它的会话。该租约下的其他键也会一并删除。",
  "lock.before": "在此之前由 {who} 持有，直到修订版本 {revision}。",
  "lock.foreignKey": "键 {key} 位于排队区域内，但不属于该锁。Go 客户端和 etcdctl 的锁会一直等到它被删除。",

  // --- elections ---
  "election.none": "{name} 没有领导者，也没有候选者。",
  "election.leader": "{value} 是 {name} 的领导者，任期编号为 {epoch}。",
  "election.candidate": "{value} 排在第 {place} 位。",
  "election.before": "在此之前的领导者是 {value}，直到修订版本 {revision}。",

  // --- queues ---
  "queue.none": "队列 {name} 中没有任务。",
  "queue.items": "队列 {name}：就绪 {ready}，处理中 {claimed}，延迟 {delayed}，死信 {deadLetters}。",
  "queue.worker": "{who} 正在处理一个任务，已用时 {workedSeconds}。",
  "queue.anonymousWorker": "{who} 正在处理一个任务。",
  "queue.idle": "有任务待处理，却没有任何消费者在处理。消费者是否在运行？",
  "queue.due": "下一个未到期的任务将在 {dueSeconds}后到期。",
  "queue.deadLetter": "一个任务失败 {failures} 次后进入死信队列：{reason}",

  // --- services ---
  "service.none": "服务 {name} 没有实例。",
  "service.instance": "{address} 已注册。若不续约，其租约 {lease} 将在 {leftSeconds}后到期。",
  "service.instanceSince": "{address} 已注册 {listedSeconds}。若不续约，其租约 {lease} 将在 {leftSeconds}后到期。",
  "service.permanent": "{address} 注册时未绑定租约：即使实例崩溃，该注册也会保留。",
  "service.leaving": "{address} 正在注销。",
  "service.unhealthy": "{address} 不健康，不会接收流量：{reason}",
  "service.drained": "{address} 已摘除，恢复之前不会接收流量。",
  "service.persistent": "{address} 是持久实例，正在接收流量。",
  "service.noChecker": "服务 {name} 没有正在运行的健康检查器，其实例将保持最后的状态。",
  "service.more": "另有 {count} 个实例已注册。",
  "service.left": "{address} 已正常注销，修订版本为 {revision}。",
  "service.lost": "{address} 未注销就消失了，修订版本为 {revision}：它可能已崩溃、断网时间超过租约，或被他人删除。",

  // --- leases ---
  "lease.none": "租约 {lease} 不存在：它已到期、已被撤销，或从未存在。",
  "lease.badName": "{name} 不是租约编号：应为十六进制数字，如 quorate lease list 所示。",
  "lease.left": "租约 {lease} 还剩 {leftSeconds}（共 {ttlSeconds}），除非续期。",
  "lease.empty": "没有键绑定到该租约。",
  "lease.hidden": "该租约绑定了当前用户无权读取的键。",
  "lease.key": "键 {key} 绑定到该租约。",
  "lease.moreKeys": "另有 {count} 个键绑定到该租约。",
  "lease.end": "此命令会立即结束该租约并删除其所有键。",

  // --- keys ---
  "key.none": "键 {key} 不存在。",
  "key.value": "{key} 的值为 {value}，写入于修订版本 {revision}。自创建以来的版本数：{version}。",
  "key.lease": "它绑定到租约 {lease}；若不续期，该租约将在 {leftSeconds}后到期。",
  "key.before": "在修订版本 {revision}，它的值变为 {value}。",
  "key.deleted": "在修订版本 {revision}，它被删除。",
  "change.request": "由 {who} 于 {time} 更改。",
  "change.revoked": "租约由 {who} 于 {time} 撤销。",
  "change.expired": "租约于 {time} 到期。",
  "change.time": "更改于 {time}。",
  "key.more": "还有更多历史未显示。",

  // --- doctor: reachability ---
  "endpoint.dead": "{endpoint} 没有响应：{reason}。",
  "endpoint.leaderless":
    "{endpoint} 上的成员正在运行，但不知道领导者是谁：它与其他成员断开了，或运行中的成员太少。请重新启动其他成员。",
  "cluster.unreachable": "无法从任何成员获取成员列表：{reason}",
  "member.dead": "{member} 在 {endpoint} 没有响应：{reason}。",
  "member.closed": "{member} 有响应，但不提供其状态：{reason}",
  "login.missing": "集群已启用认证，需要登录。",
  "login.failed": "用户名或密码不正确。",
  "status.denied": "成员只向 root 提供其状态，因此省略了部分检查。",
  "member.unstarted": "位于 {urls} 的成员 {id} 已加入集群，但从未启动。它按无响应的成员计算。",
  "member.reachable": "有响应的成员：{count}/{count}，最慢的在 {slowestSeconds}内响应。",
  "member.elsewhere": "{member} 公布的地址是 {url}，但从本机无法通过该地址访问：{reason}。",
  "quorum.lost":
    "有响应的投票成员：{alive}/{voters}。至少需要 {needed} 个才能写入：请重新启动其他成员。如果它们已永久丢失，请参阅 docs/operations/recovery.md。",
  "quorum.hidden": "从本机可访问的投票成员：{alive}/{voters}。既然存在领导者，其他成员应在运行，只是本机无法访问。",
  "quorum.bare": "有响应的投票成员：{alive}/{voters}。若再有一个故障，将无法写入。",
  "quorum.single": "集群只有一个投票成员。它不可用时，任何人都无法读写。",
  "quorum.safe": "在无法写入之前还可以承受的故障成员数：{spare}。",
  "quorum.even": "共有 {voters} 个投票成员。再增加一个，可承受的故障数将从 {spareNow} 增至 {spare}。",

  // --- doctor: consensus ---
  "leader.none": "有响应的成员都不知道领导者是谁：它们之间无法通信，或运行的成员太少。",
  "leader.partitioned": "{member} 不知道领导者是谁：它与其他成员断开了连接。",
  "leader.flapping": "{member} 在 {upSeconds}内经历了 {changes} 次领导者变更：请检查其磁盘和网络。",
  "leader.stable": "领导者是 {member}。",
  "member.behind": "{member} 落后领导者 {lag} 条日志。",
  "member.inSync": "没有成员明显落后于领导者。",
  "learner.ready": "{member} 是学习者，并且已经追上进度。提升之后它才计入法定人数。",
  "learner.behind": "{member} 是学习者，落后领导者 {lag} 条日志。",
  "version.mixed": "成员运行的版本不同：{versions}。请完成升级。",
  "version.features": "集群的功能版本为 {version}。",
  "version.held":
    "集群的功能版本因 {members} 保持在 {version}。要完成升级，请在每个成员上运行新版本，且不使用 --max-feature-version。",
  "version.same": "所有成员都运行版本 {version}。",

  // --- doctor: hosts ---
  "clock.off": "与本机相比，{member} 的时钟至少偏差 {offSeconds}。",
  "clock.here": "与所有成员相比，本机的时钟至少偏差 {offSeconds}。",
  "clock.good": "时钟一致。响应中的时间只精确到秒，因此只能确认偏差在 {withinSeconds}以内。",
  "disk.slow": "自启动以来，{member} 的 WAL fsync 延迟（p99）为 {p99Seconds}，应低于 {limitSeconds}。",
  "disk.full":
    "{member} 的磁盘已满（NOSPACE 警报）。请释放或扩充磁盘空间，或运行此命令。如果先删除了键，请重新运行 doctor 以获取新的修订号。警报会自动解除。",
  "disk.stalled": "{member} 的存储已停滞：{reason}。请检查其磁盘。",
  "disk.good": "WAL fsync 延迟（p99）不超过 {p99Seconds}。",
  "descriptors.few": "{member} 已打开 {open} 个文件和连接，上限为 {most}。",
  "descriptors.good": "没有成员缺少文件描述符。",

  // --- doctor: storage ---
  "space.alarm": "{member} 已发出 NOSPACE 警报，无法写入。此命令会清除键的历史版本以腾出空间，并解除警报。",
  "space.low": "{member} 的存储已使用 {usedBytes}，配额为 {quotaBytes}。存满后将无法写入。此命令会清除键的历史版本。",
  "space.fragmented":
    "{member} 的磁盘文件共 {sizeBytes}，其中 {freeBytes} 是空闲的。此命令会归还这些空间；执行期间该成员不提供服务。",
  "space.good": "存储空间充足：使用最多的成员占其配额的 {percent}%。",
  "store.corrupt": "{member} 已发出 CORRUPT 警报：其数据与其他成员不一致。请比较哈希值。",

  // --- doctor: addresses and certificates ---
  "peer.loopback": "{member} 让其他成员通过 {url} 访问它，但它们在那里只会访问到自己：请改用该机器的地址。",
  "client.loopback": "{member} 让客户端通过 {url} 访问它。在其他机器上，该地址无法到达它。",
  "peer.unreachable": "从本机无法通过 {url} 访问 {member}，其他成员通过该地址与它通信：{reason}。",
  "port.good": "所有运行中成员的地址都接受来自本机的连接。",
  "certificate.expired": "{url} 的证书已于 {date} 过期。",
  "certificate.expiring": "{url} 的证书将于 {date} 过期，还剩 {days} 天。",
  "certificate.untrusted": "本机不信任 {url} 的证书：{reason}。",
  "certificate.name": "{url} 的证书是为其他名称签发的：{names}。",
  "certificate.own": "本机使用的客户端证书将于 {date} 过期，还剩 {days} 天。",
  "certificate.good": "证书正常。最早过期的是 {url} 的证书，日期为 {date}。",
} as const satisfies { readonly [code in Code]: string };
