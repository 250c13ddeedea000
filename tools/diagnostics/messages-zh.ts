// The templates of messages.ts in Simplified Chinese. A test checks that the codes and placeholders match.
import type { Code } from "./messages.ts";

export const messagesZh = {
  // --- explain: common ---
  "name.denied": "该用户无权读取以 {prefix} 开头的键。需要为该用户的某个角色授予此权限。",
  "name.truncated": "以 {prefix} 开头的键超过 {count} 个，只检查了其中最前面的部分。",
  "near.lock": "存在名为 {name} 的锁。",
  "near.election": "存在名为 {name} 的选举。",
  "near.queue": "存在名为 {name} 的队列。",
  "near.shards": "存在名为 {name} 的分片集。",
  "near.service": "存在名为 {name} 的服务。",
  "near.key": "存在键 {name}。",
  "near.nothing": "存储中没有名称相近的内容。",
  "history.compacted": "更早的历史已被压缩，存储中不再保留。",
  "history.unread": "无法读取更早的历史：{reason}",

  // --- locks, read-write locks, semaphores ---
  "lock.none": "锁 {name} 无人持有，也无人等待。",
  "lock.readWrite": "{name} 是读写锁。正在读：{readers}，正在写：{writers}，等待中：{waiters}。",
  "lock.semaphore": "{name} 是信号量。已占用：{taken}/{permits}，等待中：{waiters}。",
  "lock.mixed": "{name} 被用作多种锁，它们彼此互斥。",
  "lock.held": "{who} 持有 {name}，隔离令牌不小于 {token}。",
  "lock.heldSince": "{who} 持有 {name}，隔离令牌不小于 {token}。它于 {askedSeconds}前发出请求。",
  "holder.lease": "其租约 {lease} 还剩 {leftSeconds}（共 {ttlSeconds}），只要持有者存活就会续期。",
  "lock.waiting": "{who} 排在第 {place} 位。",
  "lock.waitingSince": "{who} 排在第 {place} 位，已等待 {waitedSeconds}。",
  "waiters.more": "其后还有 {count} 个在等待。",
  "lock.revoke":
    "如果 {who} 已卡死，此命令会结束它的会话。该租约下的其他键也会一并删除。启用认证后，请以 root 或租约所有者的身份运行。",
  "lock.before": "在此之前由 {who} 持有，直到修订版本 {revision}。",
  "lock.foreignKey": "键 {key} 位于排队区域内，但不属于该锁。Go 客户端和 etcdctl 的锁会一直等到它被删除。",

  // --- elections ---
  "election.none": "{name} 没有领导者，也没有候选者。",
  "election.singleton": "{name} 是单例任务，由其领导者运行。",
  "election.schedule": "{name} 是定时任务，由其领导者启动每次运行。",
  "election.leader": "{value} 是 {name} 的领导者，任期编号为 {epoch}。",
  "election.candidate": "{value} 排在第 {place} 位。",
  "election.before": "在此之前的领导者是 {value}，直到修订版本 {revision}。",

  // --- queues ---
  "queue.none": "队列 {name} 中没有任务。",
  "queue.items": "队列 {name}：就绪 {ready}，处理中 {claimed}，延迟 {delayed}，死信 {deadLetters}。",
  "queue.worker": "{who} 正在处理一个任务，已用时 {workedSeconds}。",
  "queue.anonymousWorker": "{who} 正在处理一个任务。",
  "queue.idle": "队列 {name} 有任务待处理，却没有消费者在运行或领取任务。请启动消费者。",
  "queue.paused": "队列 {name} 已被 {by} 暂停。",
  "queue.pauseIgnored": "{who} 仍在领取已暂停队列 {name} 的任务。请升级其 quorate-client。",
  "queue.unusable": "队列 {name} 无法使用：{reason}。",
  "queue.slow":
    "{who} 处理队列 {name} 的一个任务已用时 {workedSeconds}。如果处理函数已挂起，请重启该进程并设置 runTimeout。",
  "queue.waiting": "队列 {name} 的一个任务已等待 {waitedSeconds}。请检查消费者是否在运行，或增加消费者。",
  "queue.deadLetters": "队列 {name} 有 {count} 个死信。排除原因后，可用 quorate queue retry 将其重新入队。",
  "workloads.truncated": "存储中的键太多，无法全部搜索，部分队列、定时任务和分片可能未被检查。",
  "workloads.unread": "未能检查所有队列、定时任务、分片和服务：{reason}。",
  "queue.due": "下一个未到期的任务将在 {dueSeconds}后到期。",
  "queue.deadLetter": "任务 {id} 失败 {failures} 次后进入死信队列：{reason}",
  "queue.moreDeadLetters": "另有 {count} 个死信未列出。",

  "shards.none": "不存在名为 {name} 的分片集。",
  "shards.fixed": "{name} 的分片数量固定。分片：{count}，成员：{members}。",
  "shards.named": "{name} 的分片按 ID 添加。分片：{count}，成员：{members}。",
  "shards.noCount": "{name} 的 count 键已被删除。在成员重新写入之前，不会分配任何分片。",
  "shards.owner": "{who} 持有分片 {id}，隔离令牌为 {token}。",
  "shards.noOwner": "分片 {id} 没有持有者。",
  "shards.unknown": "分片 {id} 不存在。",
  "shards.unowned": "{count} 个分片没有持有者（{ids}）。如果持续如此，请检查各成员的日志。",
  "shards.noMember": "{count} 个分片没有持有者（{ids}）。当前没有任何成员，请启动一个。",
  "shards.member": "{who} 是成员，持有 {count} 个分片。",
  "shards.blocked": "{who} 不接收分片，因为其任务持续失败，或已丢失会话的任务仍在运行。请检查该进程的日志。",
  "shards.leaving": "{who} 已不是成员，但仍持有以下分片：{ids}。如果其关闭过程已挂起，请终止该进程。",
  "shards.stuck": "{who} 上以下分片的任务未响应中止信号：{ids}。在任务返回或进程终止之前，这些分片无法迁移。",
  "shards.failing": "分片 {id} 的任务已在 {who} 上重启，最近一次重启前连续失败 {failures} 次。请检查该进程的日志。",
  "shards.unhealthy": "{name} 的 {total} 个分片中，有 {count} 个的任务近期失败或卡住。不接收分片的成员：{blocked}。",
  "shards.more": "另有 {count} 个未列出。",

  // --- services ---
  "service.none": "服务 {name} 在 {prefix} 下没有实例。",
  "service.listed": "正在接收流量的实例数：{count}。",
  "service.permanent": "{address} 注册时未绑定租约：即使实例崩溃，该注册也会保留。",
  "service.leaving": "{address} 正在注销。",
  "service.unhealthy": "{address} 不健康，不会接收流量：{reason}",
  "service.drained": "{address} 已摘除，恢复之前不会接收流量。",
  "service.noChecker": "服务 {name} 没有正在运行的健康检查器，其实例将保持最后的状态。",
  "config.invalid": "服务 {name} 拒绝了其配置，新实例将无法启动。保留先前值的实例数：{count}。请更正 {settings}。",
  "config.invalidWithFallback":
    "服务 {name} 拒绝了其配置，新实例将无法启动，除非有 lastGood 文件或其他有效的发布版本。使用先前值的实例数：{count}。请更正 {settings}。",
  "config.applyFailed":
    "服务 {name} 的 apply 回调无法应用其配置，新实例可能无法启动。保留先前值的实例数：{count}。请在实例日志中查看错误，并检查 {settings}。",
  "config.unavailable": "服务 {name} 未能读取 {settings}，正在使用后备配置。实例数：{count}。请在实例日志中查看错误。",
  "config.truncated": "注册中心的键太多，无法全部搜索被拒绝的配置。",
  "service.more": "另有 {count} 个实例需要关注。",
  "xds.grpc": "{target} 的 gRPC 客户端会得到 {shares}。",
  "xds.envoy": "Envoy 将主机 {host} 路由到 {shares}。",
  "xds.envoyAmbiguous": "除非另一个服务具有相同的主机名，否则 Envoy 将主机 {host} 路由到 {shares}。",
  "xds.settings": "Envoy 使用以下设置：{settings}。",
  "xds.otherSettings": "Envoy 忽略 {address} 的设置，因为它们与其他实例的设置不同。",
  "xds.invalidSettings": "Envoy 忽略 {address} 的设置：{reason}。",
  "xds.noHost": "Envoy 没有到 {name} 的路由，因为该名称不是有效的主机名。",
  "xds.local": "xDS 客户端不会得到 {address}，因为它是 Unix 套接字或带有 IPv6 区域标识。",
  "xds.noPort": "xDS 客户端不会得到 {address}，因为它没有端口。",
  "xds.noWeight": "xDS 客户端不会得到 {address}，因为它的权重为 0。",
  "xds.hostName": "只有当发现服务器能解析其主机名时，xDS 客户端才会得到 {address}。",
  "service.left": "{address} 已注销或被摘除，修订版本为 {revision}。",
  "service.lost": "{address} 未注销就消失了，修订版本为 {revision}：它可能已崩溃、断网时间超过租约，或被他人删除。",

  // --- leases ---
  "lease.none": "租约 {lease} 不存在：它已到期、已被撤销，或从未存在。",
  "lease.badName": "{name} 不是租约编号：应为十六进制数字，如 quorate lease list 所示。",
  "lease.left": "租约 {lease} 还剩 {leftSeconds}（共 {ttlSeconds}），除非续期。",
  "lease.outside": "该租约关联了命名空间 {namespace} 之外的键。",
  "lease.empty": "没有键绑定到该租约。",
  "lease.hidden": "该租约绑定了当前用户无权读取的键。",
  "lease.key": "键 {key} 绑定到该租约。",
  "lease.moreKeys": "另有 {count} 个键绑定到该租约。",
  "lease.end": "此命令会立即结束该租约并删除其所有键。启用认证后，请以 root 或租约所有者的身份运行。",

  // --- who made a change ---
  "change.request": "由 {who} 于 {time} 更改。",
  "change.revoked": "租约由 {who} 于 {time} 撤销。",
  "change.expired": "租约于 {time} 到期。",
  "change.time": "更改于 {time}。",

  // --- doctor: reachability ---
  "endpoint.dead": "{endpoint} 没有响应：{reason}。",
  "endpoint.default": "如果集群位于其他地址，请用 --endpoints 指定其客户端 URL。",
  "endpoint.leaderless":
    "{endpoint} 上的成员正在运行，但没有领导者：它已被网络分区隔离、集群已失去法定人数，或其日志表明它是某个成员的副本。请启动已停止的成员，并检查成员之间的网络。如果刚从快照恢复，请让旧成员保持停止：恢复的成员会等待约一分钟后才提供服务。",
  "endpoint.peers": "{endpoint} 上的成员无法连接其 {peers} 个对等成员中的 {count} 个。",
  "endpoint.learner": "{endpoint} 是学习者，无法列出成员。请在 --endpoints 中加入一个投票成员。",
  "endpoint.foreign": "{endpoint} 与其他端点不属于同一个集群。请将它从所有客户端的端点列表中移除。",
  "tls.scheme": "{url} 上有成员在运行，但其 URL 应为 {corrected}。",
  "tls.advertisedScheme":
    "某成员公布的地址是 {url}，实际提供服务的却是 {corrected}。请更正其 --advertise-client-urls 并重启。",
  "tls.clientRejected":
    "{url} 上的成员正在运行，但拒绝了本客户端：{reason}。请用 --cert 和 --key 提供有效的客户端证书。",
  "cluster.unreachable": "无法从任何成员获取成员列表：{reason}",
  "member.dead":
    "无法通过 {endpoint} 访问 {member}：{reason}。如果它已停止，请启动它。如果它随即退出或仍在运行，其日志会给出原因。如果它的地址已变更，请重启它并再次运行 doctor。",
  "member.repairing":
    "{member} 正在运行，但其数据不可用，正在等待修复：{reason}。其日志给出了损坏情况。如果该原因持续存在，请参阅 docs/operations/recovery.md 的“Corruption”一节。",
  "member.moved":
    "{member} 正在 {urls} 运行，但其他成员连接的是 {registered}。如果它的地址已变更，请运行此命令。如果该进程使用的是成员磁盘的副本，请改为停止它：副本可能丢失已确认的写入。",
  "member.movedAlone":
    "{member} 通告的 peer URL 是 {urls}，但注册的是无法访问的 {registered}。运行此命令之前，新成员无法加入。",
  "quorum.moved":
    "成员的地址已变更，而集群没有法定人数来注册新地址。确认其中没有成员的副本后，请用 --moved-members={moves} 重启每个成员，并在 quorate member list 显示新 URL 后移除该参数。数据不会丢失。",
  "member.replace":
    "仅当 {member} 或其数据已永久丢失时：运行此命令，移走其 --data-dir 和 --wal-dir 中的文件（如有），然后使用该命令输出的变量启动该成员。",
  "member.rejoin":
    "仅当 {member} 或其数据已永久丢失时：运行此命令，移走其 --data-dir 和 --wal-dir 中的文件（如有），然后使用该命令输出的 --join、--token 参数启动该成员，不要带 init。",
  "member.hidden":
    "{member} 正在运行并已连接其他成员，但从本机无法使用其客户端 URL {endpoint}：{reason}。请更正其 --advertise-client-urls 或 --listen-client-urls 并重启，或放通防火墙。",
  "member.unresponsive":
    "{member} 接受连接但没有响应：其进程已暂停或过载，或者它是在没有法定人数时启动的 etcd 成员。请恢复或重启它，并启动已停止的成员。",
  "member.starting":
    "{member} 正在运行，但尚未向客户端提供服务：它正在追赶进度，或在恢复快照或强制启动后等待。其日志会显示进展。",
  "member.closed": "{member} 有响应，但不提供其状态：{reason}",
  "member.error": "{member} 报告了错误：{reason}。其日志会给出处理方法。",
  "login.missing": "集群已启用认证，需要登录。",
  "login.failed": "用户名或密码不正确。",
  "status.denied": "成员只向 root 提供其状态，因此省略了部分检查。",
  "member.unstarted": "位于 {urls} 的成员 {id} 已加入集群，但从未启动。请启动它，或用此命令将其移除。",
  "member.reachable": "有响应的成员：{count}/{count}，最慢的在 {slowestSeconds}内响应。",
  "member.elsewhere":
    "{member} 正在运行，但从本机无法使用它公布的地址 {url}：{reason}。请更正其 --advertise-client-urls 并重启，或放通防火墙。",
  "quorum.lost":
    "已失去法定人数：可访问的投票成员为 {alive}/{voters}，写入至少需要 {needed} 个。请启动已停止的成员，这不会丢失数据。",
  "quorum.damaged":
    "已失去法定人数：{voters} 个投票成员中有 {damaged} 个的数据不可用，其余成员不足以修复它们。除非其日志显示的是暂时性读取错误，否则集群不会自行恢复。",
  "quorum.force":
    "仅当其他成员已丢失或损坏时：以 {member} 为幸存成员，按 docs/operations/recovery.md 的“Losing the quorum”一节操作，即备份它并用 --force-new-cluster 启动它。它缺少的写入将会丢失。",
  "quorum.unknown": "其他成员可能仍满足法定人数。请用 --endpoints 指定全部 {size} 个成员的客户端 URL 以便确认。",
  "quorum.hidden": "从本机可访问的投票成员：{alive}/{voters}。既然存在领导者，其他成员应在运行，只是本机无法访问。",
  "quorum.bare": "运行中的投票成员：{alive}/{voters}。若再有一个故障，将无法写入。",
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
  "learner.dead": "无法通过 {endpoint} 访问学习者 {member}：{reason}。请启动它，或用此命令将其移除。",
  "version.mixed": "成员运行的版本不同：{versions}。请完成升级。",
  "version.features": "集群的功能版本为 {version}。",
  "version.held":
    "集群的功能版本因 {members} 保持在 {version}。要完成升级，请在每个成员上运行新版本，且不使用 --max-feature-version。",
  "version.same": "所有成员都运行版本 {version}。",

  // --- doctor: hosts ---
  "clock.off": "与本机相比，{member} 的时钟至少偏差 {offSeconds}，其时间为 {time}。请在两台主机上启用 NTP。",
  "clock.here": "与所有成员相比，本机的时钟至少偏差 {offSeconds}，本机时间为 {time}。请在本机启用 NTP。",
  "clock.tls":
    "本机或位于 {url} 的成员的时钟有误：证书按其中一方的时钟有效，但 TLS 连接失败（{reason}）。请校正时钟，无需更换证书。",
  "clock.good": "时钟一致。响应中的时间只精确到秒，因此只能确认偏差在 {withinSeconds}以内。",
  "disk.slow": "自启动以来，{member} 的 WAL fsync 延迟（p99）为 {p99Seconds}，应低于 {limitSeconds}。",
  "disk.full": "{member} 的磁盘已满（NOSPACE 警报）。请释放或扩充磁盘空间，之后警报会自动解除。",
  "disk.compact": "存储在已满的磁盘上占用 {usedBytes}。用此命令清除历史版本可能会腾出足够的空间。",
  "disk.low": "{member} 的磁盘共 {totalBytes}，剩余 {freeBytes}。请在它拒绝写入之前释放或扩充磁盘空间。",
  "disk.stalled": "{member} 的存储已停滞：{reason}。请检查其磁盘。",
  "disk.good": "WAL fsync 延迟（p99）不超过 {p99Seconds}。",
  "descriptors.few": "{member} 已使用 {open} 个文件描述符，上限为 {most}。请提高上限（LimitNOFILE、ulimit -n）并重启。",
  "descriptors.good": "没有成员缺少文件描述符。",

  // --- doctor: storage ---
  "space.alarm":
    "{member} 已发出 NOSPACE 警报，无法写入。此命令会清除历史版本、整理碎片并解除警报。如果警报再次出现，请重新运行 doctor。",
  "space.low": "{member} 的存储已使用 {usedBytes}，配额为 {quotaBytes}。存满后将无法写入。此命令会清除键的历史版本。",
  "space.live":
    "{member} 的存储已使用 {usedBytes}，配额为 {quotaBytes}；压缩无法腾出足够的空间，存满后将无法写入。请删除键，或用更大的 --quota-backend-bytes 逐个重启成员，然后再次运行 doctor。",
  "space.fragmented":
    "{member} 的磁盘文件共 {sizeBytes}，其中 {freeBytes} 是空闲的。此命令会归还这些空间；执行期间该成员不提供服务。",
  "space.good": "存储空间充足：使用最多的成员占其配额的 {percent}%。",
  "store.corrupt":
    "{member} 的数据已损坏（CORRUPT 警报），无法写入。请运行此命令，移走其 --data-dir 和 --wal-dir 中的文件，然后使用该命令输出的变量启动该成员。",
  "store.corruptRejoin":
    "{member} 的数据已损坏（CORRUPT 警报），无法写入。请运行此命令，移走其 --data-dir 和 --wal-dir 中的文件，然后使用该命令输出的 --join、--token 参数启动该成员，不要带 init。",
  "store.repaired":
    "{member} 的数据曾损坏或丢失，集群已于 {time} 开始修复。请检查该机器的磁盘和内存；其日志记录了原因。",
  "store.corruptRemoved": "已移除成员 {member} 的 CORRUPT 警报仍在阻止写入。请解除该警报。",
  "store.diverged":
    "CORRUPT 警报正在阻止写入，且无法确认多数成员的数据完好。请启动已停止的成员并等待几分钟：所有投票成员通过校验且数据一致后，Quorate 会解除该警报；未通过的成员记录在领导者的日志中。如果警报仍然存在，请按 docs/operations/recovery.md 的“Losing the quorum”一节操作，从数据完好的成员或备份恢复。其中缺少的写入将会丢失。",
  "schedule.blocked":
    "定时任务 {name} 的一次运行已在 {who} 上持续 {runningSeconds}，阻塞了下一次运行。如果它已挂起，请重启该进程并设置 runTimeout。",
  "schedule.slow":
    "定时任务 {name} 的一次运行已在 {who} 上持续 {runningSeconds}。如果它已挂起，请重启该进程并设置 runTimeout。",
  "schedule.late": "定时任务 {name} 的下一次运行应在 {lateSeconds}前开始，但尚未开始。请检查其 leader 的日志和时钟。",
  "schedule.unattended":
    "没有实例在运行定时任务 {name}，其下一次运行应在 {lateSeconds}前开始。请启动一个实例；如果该任务已停用，请用 'quorate job delete' 删除它。",
  "job.failed": "任务 {name} 的上一次运行在 {who} 上失败，错误为 {error}。",
  "job.failing": "任务 {name} 最近 {count} 次运行均失败，最后一次在 {who} 上，错误为 {error}。错误消息见该进程的日志。",
  "job.interrupted": "任务 {name} 的上一次运行因 {who} 关闭而中断。请检查其工作是否已完成。",
  "schedule.patternsDiffer":
    "任务 {name} 的各实例使用不同的时间表达式，只有 leader 的表达式会运行：{patterns}。如果当前没有在部署，请为每个任务使用不同的名称。",
  "job.paused": "任务 {name} 已被 {who} 暂停。",
  "job.pauseIgnored": "任务 {name} 已暂停，但 {who} 的 SDK 会忽略暂停。请升级或停止该进程。",
  "schedule.timedOut": "定时任务 {name} 上一次结束的运行超过了 runTimeout。",
  "user.exhausted":
    "用户 {user} 已用尽其在 {members} 上的 {resources} 份额，无法再获得更多。此命令会显示它占用的资源。请停止它的客户端，用 'quorate app delete' 或 'quorate user delete' 删除它，或调大 --memory-budget-bytes。",
  "user.low":
    "用户 {user} 即将用尽其在 {members} 上的 {resources} 份额。此命令会显示它占用的资源。如果它需要更多，请调大 --memory-budget-bytes。",
  "user.unauthenticated":
    "没有有效用户的连接已达到其在 {members} 上的 {resources} 份额，旧连接会被关闭以接纳新连接。日志行 'closed an unauthenticated connection' 给出了它们的地址。",
  "quota.keys": "前缀 {prefix} 已有 {keys} 个键，配额为 {maxKeys} 个。请删除键，或用此命令将配额加倍。",
  "quota.bytes": "前缀 {prefix} 已使用 {usedBytes}，配额为 {maxBytes}。请删除键，或用此命令将配额加倍。",
  "backup.failing":
    "{member} 上的定时备份失败。请确保其 --backup-location 可写且空间充足；日志行 'failed to save backup' 给出了原因。在此之前，可用此命令在本机保存备份。",
  "backup.stale":
    "已有 {ageSeconds}没有成功的备份，而备份间隔为 {intervalSeconds}。备份首先由领导者执行，因此请在每个成员上设置 --backup-location。在此之前，可用此命令在本机保存备份。",
  "backup.partial":
    "{member} 未设置 --backup-location，而其他成员已设置。它担任领导者期间备份会延迟，请使用该参数重启它。",
  "backup.foreign":
    "备份位置中有并非由本集群保存的备份（{count} 个）。它们不会被清理，恢复时必须指定文件。请为每个集群设置各自的 --backup-location，并归档恢复快照或强制启动之前的文件；quorate snapshot list 可列出它们。",
  "backup.noCas":
    "快照中不含当前的 CA，恢复后所有客户端都需要新证书。请在任一成员上运行 quorate cert create-recovery-key；如果正在轮换 CA，请在重启各成员之后再运行。",
  "backup.local":
    "每个成员每隔 {intervalSeconds}在自己的数据目录中保存一次备份。机器或其存储卷丢失时，这些备份也会丢失。请将 --backup-location 设为 S3 或共享卷。",
  "backup.good": "备份间隔为 {intervalSeconds}，没有逾期的备份。",

  // --- doctor: addresses and certificates ---
  "peer.loopback":
    "{member} 公布的对等 URL {url} 是回环地址，其他主机上的成员无法访问。请在 --listen-peer-urls 中使用可路由的地址重启它，并更新其对等 URL。",
  "client.loopback":
    "{member} 公布的客户端 URL {url} 是回环地址，其他主机上的客户端无法访问。请在 --advertise-client-urls 中使用可路由的地址重启它。",
  "peer.unreachable": "从本机无法通过 {url} 访问 {member}，其他成员通过该地址与它通信：{reason}。",
  "peer.partitioned":
    "{from} 和 {to} 都在运行，但无法通过 {fromUrls} 和 {toUrls} 相互连接。请修复它们之间的网络；如果网络正常，请检查其对等证书。",
  "peer.oneWay":
    "{from} 无法通过 {toUrls} 连接 {to}，尽管两者都在运行。请放通该方向的连接；如果已放通，请检查该对等 URL 及其证书。若该地址是新的，{from} 可能只知道旧地址：请使用 --moved-members 重启它。",
  "peer.connected": "所有成员均已相互连接。",
  "port.good": "所有客户端 URL 都接受来自本机的连接。",
  "context.outdated":
    "位于 {address} 的客户端 {user} 将无法再次启动：其文件 {path} 中的端点均不可用，而该文件只读或不在存储卷上。请用 quorate context set 设置当前的端点，然后重新部署该文件。",
  "certificate.expired": "{url} 的证书已于 {date} 过期。请替换其证书和私钥文件，无需重启。",
  "certificate.expiring":
    "{url} 的证书将于 {date} 过期，还剩 {leftSeconds}。请替换其证书和私钥文件，无需重启。如果它本应自动续期，成员的日志会给出原因。",
  "certificate.caExpired": "CA 证书 {name} 已于 {date} 过期。请续期，并在所有成员和客户端的 CA 文件中替换它。",
  "certificate.caExpiring":
    "CA 证书 {name} 将于 {date} 过期，还剩 {leftSeconds}，届时它签发的所有证书都会失效。请续期，并在所有成员和客户端的 CA 文件中替换它。",
  "certificate.file": "{member} 的 {flag} 中有证书的有效期截至 {date}。请替换它，无需重启。",
  "certificate.untrusted": "本机不信任 {url} 的证书：{reason}。请用 --cacert 指定集群的 CA 证书。",
  "certificate.name": "{url} 的证书与其主机名不匹配，它适用于：{names}。请使用其中一个名称，或重新签发证书。",
  "certificate.client":
    "位于 {address} 的客户端 {user} 所持证书的有效期只到 {date}，此后它将无法启动。该证书没有续期，或者重启会丢失续期结果，例如文件只读或每次部署时被复制。请为它换发证书；若已换发，重启它或吊销旧证书即可消除此项。",
  "certificate.issued":
    "签发给 {user} 的证书有效期只到 {date}，且没有客户端为它续期。请替换它；若已不再使用，请吊销它。",
  "certificate.original":
    "签发给 {user} 的一个文件有效期只到 {date}。该用户已保存续期后的证书或已有更新的文件，因此只有在仍使用或部署原始文件时才需要替换它。",
  "certificate.own": "客户端证书将于 {date} 过期，还剩 {leftSeconds}。请签发新证书。",
  "certificate.ownExpired": "客户端证书已于 {date} 过期。请签发新证书。",
  "certificate.good": "证书正常。最早过期的是 {url} 的证书，日期为 {date}。",

  "rotation.unfinished":
    "CA 轮换尚未完成，因此成员无法加入，客户端证书也不会续期。下一步是 quorate cert rotate-ca {step}，它尚未在 {members} 上生效。",
  "rotation.clientsFirst":
    "CA 轮换尚未完成，因此成员无法加入，客户端证书也不会续期。下一步是为依赖旧 CA 的客户端换发文件，然后再运行 quorate cert rotate-ca {step}，它尚未在 {members} 上生效。",
  "rotation.restart": "CA 轮换尚未完成，因为使用旧证书的连接可能仍然存在。请逐个重启 {members}。",
  "rotation.trust": "客户端 {client} 的文件不信任新的 CA。请在 sign 步骤之前为它换发文件。",
  "rotation.certificate": "客户端 {client} 的证书由旧 CA 签发。请在 sign 步骤之后、finish 步骤之前为它换发证书。",
  "rotation.reconnect":
    "客户端 {client} 当前连接所用的文件依赖旧 CA，而其用户已有更新的文件。请确认它已换用新文件，否则它将无法再次连接。重启该客户端即可消除此警告。",
  "rotation.lockedOut":
    "客户端 {client} 的某个证书依赖已被替换的 CA，仍在使用这些文件的进程无法再次连接。请为它换发文件；若该证书已不再使用，请将其吊销。恢复快照后，集群不知道快照之后签发的文件。",
} as const satisfies { readonly [code in Code]: string };
