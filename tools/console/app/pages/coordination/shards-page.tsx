// Detail page of a set of shards: the output of `quorate explain`, and the owner and state of each shard.
import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { ShardList, ShardRow } from "../../../shared/coordination.ts";
import { texts } from "../../lib/language.ts";
import { useLoaded } from "../../lib/load.ts";
import { count } from "../../lib/number.ts";
import { navigate, pathTo, query } from "../../lib/router.tsx";
import { Choice } from "../../ui/choice.tsx";
import { DataTable } from "../../ui/data-table.tsx";
import { Explained } from "../../ui/explained.tsx";
import { Progress } from "../../ui/notice.tsx";
import { Badge, Page, Section } from "../../ui/page.tsx";
import { Pager } from "../../ui/pager.tsx";
import { SearchField } from "../../ui/search-field.tsx";
import { TruncatedText } from "../../ui/truncated-text.tsx";
import { ContenderName } from "./contender.tsx";
import { Title } from "./lock-page.tsx";

const text = texts({
  en: {
    shards: "Shards",
    status: "Status",
    caption: "Owner and state by shard",
    show: "Show",
    all: (n: string) => `All (${n})`,
    unhealthy: (n: string) => `Unhealthy (${n})`,
    by: "Find by",
    kinds: { id: "ID", key: "Key" },
    find: { id: "Find the owner of an exact ID", key: "Find the owner of a key" },
    columns: { state: "State", owner: "Owner", address: "Address", token: "Fencing token" },
    states: { unowned: "No owner", owned: "Owned", stuck: "Stuck", leaving: "Owner leaving", removed: "Removed" },
    failing: (n: string) => `Failing (${n} in a row)`,
    none: "No matching shards.",
  },
  zh: {
    shards: "分片",
    status: "状态",
    caption: "各分片的持有者和状态",
    show: "显示",
    all: (n) => `全部（${n}）`,
    unhealthy: (n) => `异常（${n}）`,
    by: "查找方式",
    kinds: { id: "ID", key: "键" },
    find: { id: "按完整 ID 查找持有者", key: "按键查找持有者" },
    columns: { state: "状态", owner: "持有者", address: "地址", token: "防护令牌（fencing token）" },
    states: { unowned: "无持有者", owned: "已持有", stuck: "卡住", leaving: "持有者正在退出", removed: "已移除" },
    failing: (n) => `连续失败 ${n} 次`,
    none: "没有匹配的分片。",
  },
});

/** Each request reads all keys of the name. */
const refreshMs = 5_000;
const typingMs = 250;
const levels = { owned: "good", stuck: "problem", unowned: "warning", failing: "warning" } as const;

/** The URL holds the parameters of the API. Any change but that of the page returns to the first page. */
function change(parameters: Record<string, string>): void {
  const next = new URLSearchParams({ ...Object.fromEntries(query.value), page: "0", ...parameters });
  navigate(`/coordination?${next}`, { replace: true });
}

export function ShardsPage({ name }: { readonly name: string }): JSX.Element {
  const path = `${pathTo("coordination", "shards", name)}?${query.value}`;
  const { value, error, loadedAtMs } = useLoaded<ShardList>(path, { intervalMs: refreshMs });
  // The controls stay in place while the next response loads.
  const last = useRef(value);
  last.current = value ?? last.current;
  const { total = 0, unhealthy = 0, hasFixedCount = false } = last.current ?? {};
  const find = query.value.get("find") ?? "";
  const by = query.value.get("by") === "key" ? "key" : "id";
  const [typed, setTyped] = useState(find);
  useEffect(() => {
    if (typed === find) return;
    const timer = window.setTimeout(() => change({ find: typed }), typingMs);
    return () => window.clearTimeout(timer);
  }, [typed, find]);
  const t = text();
  const controls = (
    <div class="row">
      <Choice
        label={t.show}
        options={{ all: t.all(count(total)), unhealthy: t.unhealthy(count(unhealthy)) }}
        value={find === "" ? (query.value.get("show") ?? "all") : undefined}
        onChange={(show) => {
          setTyped("");
          change({ show, find: "" });
        }}
      />
      <SearchField label={t.find[by]} value={typed} onSearch={setTyped} />
      {(hasFixedCount || by === "key") && (
        <Choice label={t.by} options={t.kinds} value={by} onChange={(next) => change({ by: next })} />
      )}
    </div>
  );
  return (
    <Page title={<Title name={name} kinds={[t.shards]} />}>
      <Explained title={t.status} kind="shards" name={name} />
      <Section title={t.shards} actions={last.current !== undefined || by === "key" ? controls : undefined}>
        <Progress error={error} loadedAtMs={loadedAtMs} />
        {value && <ShardTable rows={value.shards} />}
        {value && <Pager page={value.page} pages={value.pages} onPage={(page) => change({ page: `${page}` })} />}
      </Section>
    </Page>
  );
}

function ShardTable({ rows }: { readonly rows: readonly ShardRow[] }): JSX.Element {
  const t = text();
  const state = ({ status, failures = 0 }: ShardRow): JSX.Element => (
    <Badge level={status === "leaving" || status === "removed" ? "note" : levels[status]}>
      {status === "failing" ? t.failing(count(failures)) : t.states[status]}
    </Badge>
  );
  return (
    <DataTable
      caption={t.caption}
      rows={rows}
      empty={<p class="quiet">{t.none}</p>}
      keyOf={({ id }) => id}
      columns={[
        { title: t.kinds.id, cell: ({ id }) => <TruncatedText>{id}</TruncatedText> },
        { title: t.columns.state, cell: state },
        { title: t.columns.owner, cell: ({ owner }) => (owner ? <ContenderName contender={owner} /> : "—") },
        { title: t.columns.address, isMinor: true, cell: (row) => <TruncatedText>{row.address ?? "—"}</TruncatedText> },
        { title: t.columns.token, isMinor: true, isNumber: true, cell: ({ token }) => token ?? "—" },
      ]}
    />
  );
}
