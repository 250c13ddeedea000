import type { JSX } from "preact";
import type { LeasedKey } from "../../../shared/leases.ts";
import { texts } from "../../lib/language.ts";
import { Link, pathTo } from "../../lib/router.tsx";
import { Badge } from "../../ui/page.tsx";

const text = texts({
  en: {
    uses: {
      lock: "lock",
      readWriteLock: "read-write lock",
      semaphore: "semaphore",
      election: "election",
      singleton: "singleton",
      schedule: "schedule",
      barrier: "barrier",
      instance: "instance",
      item: "queue item",
      message: "message",
      shards: "shards",
      receipt: "idempotency key",
      key: "key",
    },
  },
  zh: {
    uses: {
      lock: "锁",
      readWriteLock: "读写锁",
      semaphore: "信号量",
      election: "选举",
      singleton: "单例任务",
      schedule: "定时任务",
      barrier: "屏障",
      instance: "服务实例",
      item: "队列任务",
      message: "消息",
      shards: "分片",
      receipt: "幂等键",
      key: "键",
    },
  },
});

/** Returns the path of the detail page for the key, if there is one. */
function pathOf({ use, exactName }: LeasedKey): string | undefined {
  if (exactName === undefined) return undefined;
  switch (use) {
    case "instance":
      return pathTo("services", exactName);
    case "lock":
    case "readWriteLock":
    case "semaphore":
    case "election":
    case "singleton":
    case "schedule":
      return pathTo("coordination", exactName);
    case "shards":
      return `/coordination?shards=${encodeURIComponent(exactName)}`;
    case "key":
      return `/keys?${new URLSearchParams({ key: exactName })}`;
    default:
      return undefined;
  }
}

/** Shows an attached key as the resource that it represents, such as a lock or a service instance. */
export function KeyUse({ leased }: { readonly leased: LeasedKey }): JSX.Element {
  const { key, use, name, owner } = leased;
  const path = pathOf(leased);
  return (
    <span class="key-use" title={key}>
      <Badge>{text().uses[use]}</Badge>
      <span>
        <bdi>{path === undefined ? name : <Link to={path}>{name}</Link>}</bdi>{" "}
        {owner !== undefined && (
          <small>
            <bdi>{owner}</bdi>
          </small>
        )}
      </span>
    </span>
  );
}
