// Lists locks, elections, semaphores, queues and shards, or shows the one that the URL names.
import type { JSX } from "preact";
import type { ContenderInfo, Coordination, LockRow, ShardsRow } from "../../../shared/coordination.ts";
import type { QueueRow } from "../../../shared/queues.ts";
import { texts } from "../../lib/language.ts";
import { useLoaded } from "../../lib/load.ts";
import { count } from "../../lib/number.ts";
import { navigate, pathTo, query } from "../../lib/router.tsx";
import { duration, now } from "../../lib/time.ts";
import { DataTable } from "../../ui/data-table.tsx";
import { EmptyState } from "../../ui/empty-state.tsx";
import { PartialNotice, Progress } from "../../ui/notice.tsx";
import { Badge, Page, Section } from "../../ui/page.tsx";
import { matcherOf, SearchField } from "../../ui/search-field.tsx";
import { NameLink } from "../../ui/truncated-text.tsx";
import { QueuePage } from "../queues/queue-page.tsx";
import { ContenderName, HeldFor, kindName } from "./contender.tsx";
import { LockPage } from "./lock-page.tsx";
import { ShardsPage } from "./shards-page.tsx";

const text = texts({
  en: {
    title: "Coordination",
    search: "Search names and holders",
    locks: "Locks, elections and jobs",
    locksCaption: "Holders and waiters",
    queues: "Queues",
    paused: "Paused",
    queuesCaption: "Item counts by queue",
    shards: "Shards",
    shardsCaption: "Members and owned shards by name",
    members: "Members",
    owned: "Owned shards",
    name: "Name",
    kind: "Type",
    holder: "Holder",
    more: (n: string) => `and ${n} more`,
    heldFor: "Held for",
    waiting: "Waiters",
    longest: (age: string) => `longest wait: ${age}`,
    permits: (held: string, all: string) => `${held} of ${all} permits`,
    ready: "Ready",
    delayed: "Delayed",
    claimed: "In flight",
    poison: "Dead letters",
    poisonHint: "These items exceeded their maximum number of attempts. Open the queue to retry them.",
    none: "No locks or queues",
    noneHint:
      "Locks, elections, semaphores, queues and shards appear here while they are in use. To create a lock, run:",
    noMatch: "No matches",
    clear: "Clear search",
    cut: "The list is truncated. Run quorate explain to inspect an entry by name.",
    hidden: "Only entries that you have permission to read are shown.",
  },
  zh: {
    title: "协调",
    search: "搜索名称和持有者",
    locks: "锁、选举和任务",
    locksCaption: "持有者和等待者",
    queues: "队列",
    paused: "已暂停",
    queuesCaption: "各队列的任务数",
    shards: "分片",
    shardsCaption: "各分片集的成员数和已持有的分片数",
    members: "成员",
    owned: "已持有的分片",
    name: "名称",
    kind: "类型",
    holder: "持有者",
    more: (n) => `另有 ${n} 个`,
    heldFor: "持有时长",
    waiting: "等待者",
    longest: (age) => `最长等待：${age}`,
    permits: (held, all) => `已占用 ${held} / ${all} 个许可`,
    ready: "待处理",
    delayed: "延迟中",
    claimed: "处理中",
    poison: "死信",
    poisonHint: "这些任务已超过最大尝试次数。打开队列即可重试。",
    none: "暂无锁或队列",
    noneHint: "锁、选举、信号量、队列和分片在使用期间会显示在这里。运行以下命令可创建一个锁：",
    noMatch: "没有匹配项",
    clear: "清除搜索",
    cut: "列表已截断。运行 quorate explain 可按名称查看。",
    hidden: "仅显示您有权读取的条目。",
  },
});

const refreshMs = 2_000;
const maxRows = 300;

/** `rest` is the lock name, split at slashes. */
export function CoordinationPage({ rest }: { readonly rest: readonly string[] }): JSX.Element {
  const queue = query.value.get("queue");
  if (queue !== null) return <QueuePage key={queue} name={queue} />;
  const shards = query.value.get("shards");
  if (shards !== null) return <ShardsPage key={shards} name={shards} />;
  return rest.length === 0 ? <Overview /> : <LockPage key={rest.join("/")} name={rest.join("/")} />;
}

function Overview(): JSX.Element {
  const { value, error, loadedAtMs } = useLoaded<Coordination>("/coordination", { intervalMs: refreshMs });
  const search = query.value.get("search") ?? "";
  const setSearch = (words: string): void =>
    navigate(`/coordination${words === "" ? "" : `?search=${encodeURIComponent(words)}`}`, { replace: true });
  const matches = matcherOf(search);
  const locks = (value?.locks ?? []).filter((row) => matches(textOf(row)));
  const queues = (value?.queues ?? []).filter(({ name }) => matches(name));
  const shards = (value?.shards ?? []).filter(({ name }) => matches(name));
  const isEmpty = value !== undefined && value.locks.length + value.queues.length + value.shards.length === 0;
  const t = text();
  return (
    <Page title={t.title} actions={<SearchField label={t.search} value={search} onSearch={setSearch} />}>
      <Progress error={error} loadedAtMs={loadedAtMs} />
      {isEmpty && <EmptyState title={t.none} hint={t.noneHint} command="quorate lock my-lock -- sleep 30" />}
      {value !== undefined && !isEmpty && locks.length + queues.length + shards.length === 0 && (
        <EmptyState title={t.noMatch}>
          <button type="button" onClick={() => setSearch("")}>
            {t.clear}
          </button>
        </EmptyState>
      )}
      {locks.length > 0 && <LockTable rows={locks.slice(0, maxRows)} elapsedMs={now.value - loadedAtMs} />}
      {queues.length > 0 && <QueueTable rows={queues.slice(0, maxRows)} />}
      {shards.length > 0 && <ShardsTable rows={shards} />}
      {value !== undefined && (value.isTruncated || locks.length > maxRows) && <PartialNotice>{t.cut}</PartialNotice>}
      {value?.isHidden && <PartialNotice>{t.hidden}</PartialNotice>}
    </Page>
  );
}

const textOf = ({ name, kind, holders }: LockRow): string =>
  [name, kindName(kind), ...holders.flatMap(wordsOf)].join(" ");

const wordsOf = ({ service, host, label, value, leaseId }: ContenderInfo): readonly string[] =>
  [service, host, label, value, leaseId].filter((word) => word !== undefined);

function LockTable({ rows, elapsedMs: ms }: { readonly rows: readonly LockRow[]; readonly elapsedMs: number }) {
  const elapsedMs = Math.max(0, ms);
  const t = text();
  return (
    <Section title={t.locks}>
      <DataTable
        caption={t.locksCaption}
        rows={rows}
        keyOf={({ kind, name }) => `${kind} ${name}`}
        columns={[
          { title: t.name, cell: ({ name }) => <NameLink to={pathTo("coordination", name)} name={name} /> },
          { title: t.kind, isMinor: true, cell: ({ kind }) => <Badge>{kindName(kind)}</Badge> },
          { title: t.holder, cell: (row) => <Holders row={row} /> },
          {
            title: t.heldFor,
            isMinor: true,
            cell: ({ holders: [first] }) => first !== undefined && <HeldFor contender={first} elapsedMs={elapsedMs} />,
          },
          { title: t.waiting, cell: (row) => <Waiting row={row} elapsedMs={elapsedMs} /> },
        ]}
      />
    </Section>
  );
}

function Holders({ row: { holders, held, permits } }: { readonly row: LockRow }): JSX.Element {
  const [first] = holders;
  const t = text();
  return (
    <>
      {first !== undefined && <ContenderName contender={first} />}
      {permits !== undefined ? (
        <span class="sub">{t.permits(count(held), count(permits))}</span>
      ) : (
        held > 1 && <span class="sub">{t.more(count(held - 1))}</span>
      )}
    </>
  );
}

function Waiting({ row, elapsedMs }: { readonly row: LockRow; readonly elapsedMs: number }): JSX.Element {
  const { waiting, longestWaitMs } = row;
  if (waiting === 0) return <>—</>;
  return (
    <>
      {count(waiting)}
      {longestWaitMs !== undefined && (
        <span class="sub minor">{text().longest(duration(longestWaitMs + elapsedMs))}</span>
      )}
    </>
  );
}

function ShardsTable({ rows }: { readonly rows: readonly ShardsRow[] }): JSX.Element {
  const t = text();
  return (
    <Section title={t.shards}>
      <DataTable
        caption={t.shardsCaption}
        rows={rows}
        keyOf={({ name }) => name}
        columns={[
          {
            title: t.name,
            cell: ({ name }) => <NameLink to={`/coordination?shards=${encodeURIComponent(name)}`} name={name} />,
          },
          { title: t.members, isNumber: true, cell: ({ members }) => count(members) },
          { title: t.owned, isNumber: true, cell: ({ owned }) => count(owned) },
        ]}
      />
    </Section>
  );
}

function QueueTable({ rows }: { readonly rows: readonly QueueRow[] }): JSX.Element {
  const t = text();
  return (
    <Section title={t.queues}>
      <DataTable
        caption={t.queuesCaption}
        rows={rows}
        keyOf={({ name }) => name}
        columns={[
          {
            title: t.name,
            cell: ({ name, pause }) => (
              <>
                <NameLink to={`/coordination?queue=${encodeURIComponent(name)}`} name={name} />{" "}
                {pause !== undefined && <Badge level="warning">{t.paused}</Badge>}
              </>
            ),
          },
          { title: t.ready, isNumber: true, cell: ({ ready }) => count(ready) },
          { title: t.delayed, isNumber: true, isMinor: true, cell: ({ delayed }) => count(delayed) },
          { title: t.claimed, isNumber: true, cell: ({ claimed }) => count(claimed) },
          {
            title: t.poison,
            isNumber: true,
            cell: ({ deadLetters }) =>
              deadLetters === 0 ? (
                "0"
              ) : (
                <span title={t.poisonHint}>
                  <Badge level="warning">{count(deadLetters)}</Badge>
                </span>
              ),
          },
        ]}
      />
    </Section>
  );
}
