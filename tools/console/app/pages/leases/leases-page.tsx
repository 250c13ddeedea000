import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { LeasePage, LeaseView } from "../../../shared/leases.ts";
import { session } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { useLoaded } from "../../lib/load.ts";
import { count } from "../../lib/number.ts";
import { Link, navigate, pathTo, query } from "../../lib/router.tsx";
import { duration } from "../../lib/time.ts";
import { type Column, DataTable } from "../../ui/data-table.tsx";
import { EmptyState } from "../../ui/empty-state.tsx";
import { PartialNotice, Progress } from "../../ui/notice.tsx";
import { Page, Section } from "../../ui/page.tsx";
import { Pager } from "../../ui/pager.tsx";
import { Countdown, LastRenewed } from "./countdown.tsx";
import { KeyUse } from "./key-use.tsx";
import { LeaseDetail } from "./lease-detail.tsx";
import { RevokeDialog } from "./revoke-dialog.tsx";

const text = texts({
  en: {
    title: "Leases",
    find: "Search by lease ID or key prefix",
    lease: "Lease",
    left: "Remaining TTL",
    ttl: "Granted TTL",
    lastRenewed: "Last renewed",
    holds: "Attached keys",
    nothing: "none",
    hidden: "permission denied",
    more: (some: string) => `and ${some} more`,
    revoke: "Revoke",
    revokeOf: (id: string) => `Revoke lease ${id}`,
    total: (total: string) => `Leases: ${total}`,
    found: (found: string, total: string) => `Found: ${found} of ${total}`,
    foundOnly: (found: string) => `Found: ${found}`,
    partial: "Too many keys match this prefix, so the results are incomplete. Enter a longer prefix.",
    denied: "You do not have read access to this prefix. Only lease IDs were searched.",
    none: "No leases",
    noneHint: "Locks and service instances hold a lease while they are active. To create one, run:",
    notFound: "No lease matches this ID or key prefix",
  },
  zh: {
    title: "租约",
    find: "按租约 ID 或键前缀搜索",
    lease: "租约",
    left: "剩余 TTL",
    ttl: "授予的 TTL",
    lastRenewed: "上次续约",
    holds: "绑定的键",
    nothing: "无",
    hidden: "权限不足",
    more: (some) => `另有 ${some} 个`,
    revoke: "撤销",
    revokeOf: (id) => `撤销租约 ${id}`,
    total: (total) => `租约总数：${total}`,
    found: (found, total) => `找到 ${found} 个，共 ${total} 个`,
    foundOnly: (found) => `找到 ${found} 个`,
    partial: "匹配此前缀的键过多，结果不完整。请输入更长的前缀。",
    denied: "您无权读取此前缀，仅搜索了租约 ID。",
    none: "暂无租约",
    noneHint: "锁和服务实例在存活期间都持有租约。运行以下命令可创建一个：",
    notFound: "没有与此 ID 或键前缀匹配的租约",
  },
});

const refreshMs = 5_000;
/** Debounce delay of the search field. */
const typingMs = 300;

export function LeaseList(): JSX.Element {
  const find = query.value.get("find") ?? "";
  const page = query.value.get("page") ?? "0";
  const loaded = useLoaded<LeasePage>(`/leases?${new URLSearchParams({ find, page })}`, { intervalMs: refreshMs });
  const { error, loadedAtMs } = loaded;
  // Keep showing the previous results until the next search completes.
  const last = useRef<LeasePage | undefined>(undefined);
  if (loaded.value !== undefined || error !== undefined) last.current = loaded.value;
  const value = last.current;
  const [revoked, setRevoked] = useState<string>();
  return (
    <Page title={text().title} actions={<Find value={find} />}>
      <Progress error={error} loadedAtMs={loadedAtMs} />
      {value?.keySearch === "denied" && <PartialNotice>{text().denied}</PartialNotice>}
      {value?.keySearch === "partial" && <PartialNotice>{text().partial}</PartialNotice>}
      {value !== undefined &&
        (value.total === 0 && find === "" ? (
          <EmptyState title={text().none} hint={text().noneHint} command="quorate lock demo" />
        ) : value.found === 0 ? (
          <EmptyState title={text().notFound} />
        ) : (
          <Section
            title={
              value.total === undefined
                ? text().foundOnly(count(value.found))
                : find === ""
                  ? text().total(count(value.total))
                  : text().found(count(value.found), count(value.total))
            }
            actions={
              <Pager
                page={value.page}
                pages={Math.ceil(value.found / value.pageSize)}
                onPage={(next) => show(find, next)}
              />
            }
          >
            <Table leases={value.leases} loadedAtMs={loadedAtMs} onRevoke={setRevoked} />
          </Section>
        ))}
      {revoked !== undefined && (
        <RevokeDialog
          id={revoked}
          onClose={(isDone) => {
            setRevoked(undefined);
            if (isDone) loaded.reload();
          }}
        />
      )}
    </Page>
  );
}

function show(find: string, page: number): void {
  const wanted = new URLSearchParams({ ...(find === "" ? {} : { find }), ...(page === 0 ? {} : { page: `${page}` }) });
  navigate(wanted.size === 0 ? "/leases" : `/leases?${wanted}`, { replace: true });
}

function Find({ value }: { readonly value: string }): JSX.Element {
  const [typed, setTyped] = useState(value);
  useEffect(() => {
    if (typed === value) return;
    const timer = window.setTimeout(() => show(typed, 0), typingMs);
    return () => window.clearTimeout(timer);
  }, [typed]);
  return (
    <input
      type="search"
      class="find"
      aria-label={text().find}
      placeholder={text().find}
      value={typed}
      onInput={({ currentTarget }) => setTyped(currentTarget.value)}
    />
  );
}

interface TableProps {
  readonly leases: readonly LeaseView[];
  readonly loadedAtMs: number;
  onRevoke(id: string): void;
}

function Table({ leases, loadedAtMs, onRevoke }: TableProps): JSX.Element {
  const columns: readonly Column<LeaseView>[] = [
    {
      title: text().lease,
      cell: ({ id }) => (
        <Link to={pathTo("leases", id)} class="mono lease-id">
          {id}
        </Link>
      ),
    },
    { title: text().left, cell: (lease) => <Countdown {...lease} loadedAtMs={loadedAtMs} /> },
    { title: text().lastRenewed, isMinor: true, cell: (lease) => <LastRenewed {...lease} loadedAtMs={loadedAtMs} /> },
    { title: text().ttl, isMinor: true, cell: ({ ttlMs }) => duration(ttlMs) },
    { title: text().holds, cell: (lease) => <Holds lease={lease} /> },
    {
      title: text().revoke,
      isAction: true,
      isOmitted: !session.value?.canWrite,
      cell: ({ id }) => (
        <button type="button" class="plain" aria-label={text().revokeOf(id)} onClick={() => onRevoke(id)}>
          {text().revoke}
        </button>
      ),
    },
  ];
  return <DataTable caption={text().title} columns={columns} rows={leases} keyOf={({ id }) => id} />;
}

function Holds({ lease: { keys, keyCount } }: { readonly lease: LeaseView }): JSX.Element {
  if (keyCount === undefined) return <span class="quiet">{text().hidden}</span>;
  if (keyCount === 0) return <span class="quiet">{text().nothing}</span>;
  return (
    <div class="holds">
      {keys.map((leased) => (
        <KeyUse key={leased.key} leased={leased} />
      ))}
      {keyCount > keys.length && <small>{text().more(count(keyCount - keys.length))}</small>}
    </div>
  );
}

export function LeasesPage({ rest: [id] }: { readonly rest: readonly string[] }): JSX.Element {
  return id === undefined ? <LeaseList /> : <LeaseDetail id={id} />;
}
