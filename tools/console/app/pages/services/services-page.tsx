// Lists all services with live updates, or shows the one that the URL names.
import type { JSX } from "preact";
import { useRef, useState } from "preact/hooks";
import type { ServiceListUpdate, ServiceRow } from "../../../shared/services.ts";
import { listUpdateIntervalMs } from "../../../shared/services.ts";
import type { RequestError } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { useStream, whileVisible } from "../../lib/load.ts";
import { count } from "../../lib/number.ts";
import { navigate, pathTo, query } from "../../lib/router.tsx";
import { ago, duration, now } from "../../lib/time.ts";
import { DataTable } from "../../ui/data-table.tsx";
import { EmptyState } from "../../ui/empty-state.tsx";
import { Notice, PartialNotice, Progress } from "../../ui/notice.tsx";
import { Badge, Page } from "../../ui/page.tsx";
import { matcherOf, SearchField } from "../../ui/search-field.tsx";
import { NameLink } from "../../ui/truncated-text.tsx";
import { CallGraph } from "./call-graph.tsx";
import { ConfigProblems } from "./config-problems.tsx";
import { ServicePage } from "./service-page.tsx";
import { Shares } from "./shares.tsx";

const text = texts({
  en: {
    title: "Services",
    search: "Search services",
    caption: "Registered services",
    name: "Service",
    instances: "Instances",
    health: "Health",
    unhealthy: (n: string) => `${n} unhealthy`,
    drained: (n: string) => `${n} drained`,
    noInstances: "No instances",
    noChecker: "No health checker",
    versions: "Versions",
    zones: "Zones",
    change: "Last change",
    changeHints: {
      seen: "Observed by the console, or recorded in the history.",
      registered: "Registration time of the newest instance. Removals whose time is unknown do not count.",
      watched: "No changes since monitoring started.",
    },
    total: (services: string, instances: string) => `Services: ${services}, instances: ${instances}`,
    none: "No services registered",
    noneHint: "Applications register through the SDK. To run and register any other program:",
    noMatch: "No matching services",
    noMatchHint: "The search matches names, versions and zones.",
    clear: "Clear search",
    shown: (n: string, all: string) => `Showing ${n} of ${all}. Use search to find the rest.`,
    omitted: (n: string) => `${n} more services are not shown. Add ?prefix=… to the URL to filter by name prefix.`,
    stale: (age: string) => `The cluster is unavailable. Showing data from ${age} ago.`,
    mayRead: "You have read access to:",
  },
  zh: {
    title: "服务",
    search: "搜索服务",
    caption: "已注册的服务",
    name: "服务",
    instances: "实例",
    health: "健康状况",
    unhealthy: (n) => `${n} 个不健康`,
    drained: (n) => `${n} 个已摘除`,
    noInstances: "无实例",
    noChecker: "无健康检查器",
    versions: "版本",
    zones: "可用区",
    change: "最近变更",
    changeHints: {
      seen: "由控制台观察到，或记录在历史中。",
      registered: "最新实例的注册时间。未计入时间未知的移除。",
      watched: "开始监控以来没有变更。",
    },
    total: (services, instances) => `服务：${services}，实例：${instances}`,
    none: "尚未注册任何服务",
    noneHint: "应用通过 SDK 注册。要运行并注册其他程序：",
    noMatch: "没有匹配的服务",
    noMatchHint: "搜索范围包括名称、版本和可用区。",
    clear: "清除搜索",
    shown: (n, all) => `共 ${all} 个，显示 ${n} 个：请通过搜索查找其余服务。`,
    omitted: (n) => `另有 ${n} 个服务未显示。在 URL 后添加 ?prefix=… 可按名称前缀筛选。`,
    stale: (age) => `集群不可用。显示的是 ${age}前的数据。`,
    mayRead: "您有权读取：",
  },
});

const maxRows = 300;
const unknownAgeMs = 3_000;

/** `rest` is the service name, split at slashes. */
export function ServicesPage({ rest }: { readonly rest: readonly string[] }): JSX.Element {
  return rest.length === 0 ? <ServiceList /> : <ServicePage key={rest.join("/")} name={rest.join("/")} />;
}

interface Known extends ServiceRow {
  /** Timestamp on the browser's clock. */
  readonly changedAtMs: number;
}

function ServiceList(): JSX.Element {
  const services = useRef(new Map<string, Known>());
  const [state, setState] = useState<{ readonly omitted: number; readonly staleMs: number; readonly atMs: number }>();
  const prefix = query.value.get("prefix") ?? "";
  const search = query.value.get("search") ?? "";
  const error = useStream<ServiceListUpdate>(whileVisible(`/services?prefix=${encodeURIComponent(prefix)}`), {
    intervalMs: listUpdateIntervalMs,
    onDenied: () => setState(undefined),
    onMessage: ({ isWhole, services: rows, gone, omitted, staleMs }) => {
      const atMs = Date.now();
      const known = isWhole ? new Map<string, Known>() : services.current;
      for (const row of rows) known.set(row.name, { ...row, changedAtMs: atMs - row.unchangedMs });
      for (const name of gone) known.delete(name);
      services.current = known;
      setState({ omitted, staleMs, atMs });
    },
  });
  const setSearch = (value: string): void => {
    const changed = new URLSearchParams(query.value);
    if (value === "") changed.delete("search");
    else changed.set("search", value);
    navigate(`/services${changed.size === 0 ? "" : `?${changed}`}`, { replace: true });
  };
  const matches = matcherOf(search);
  const all = [...services.current.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
  const found = all.filter((service) => matches(textOf(service)));
  const { title, ...t } = text();
  return (
    <Page title={title} actions={<SearchField label={t.search} value={search} onSearch={setSearch} />}>
      <Progress error={error} loadedAtMs={state?.atMs ?? 0} />
      <ReadablePrefixes error={error} />
      {state !== undefined && state.staleMs > unknownAgeMs && (
        <Notice level="warning">{t.stale(duration(state.staleMs))}</Notice>
      )}
      <ConfigProblems prefix={prefix} />
      {state === undefined ? null : all.length === 0 ? (
        <EmptyState
          title={t.none}
          hint={t.noneHint}
          command="quorate service register NAME --address HOST:PORT -- COMMAND"
        />
      ) : found.length === 0 ? (
        <EmptyState title={t.noMatch} hint={t.noMatchHint}>
          <button type="button" onClick={() => setSearch("")}>
            {t.clear}
          </button>
        </EmptyState>
      ) : (
        <div class="card">
          <DataTable
            caption={t.caption}
            rows={found.slice(0, maxRows)}
            keyOf={({ name }) => name}
            columns={[
              { title: t.name, cell: ({ name }) => <NameLink to={pathTo("services", name)} name={name} /> },
              { title: t.instances, isNumber: true, cell: ({ instances }) => count(instances) },
              { title: t.health, cell: (service) => <Problems {...service} /> },
              { title: t.versions, isMinor: true, cell: ({ versions }) => <Shares shares={versions} /> },
              { title: t.zones, isMinor: true, cell: ({ zones }) => <Shares shares={zones} /> },
              { title: t.change, isNumber: true, cell: (service) => <Change {...service} /> },
            ]}
          />
          <small>{t.total(count(found.length), count(found.reduce((sum, { instances }) => sum + instances, 0)))}</small>
          {found.length > maxRows && <PartialNotice>{t.shown(count(maxRows), count(found.length))}</PartialNotice>}
        </div>
      )}
      {(state?.omitted ?? 0) > 0 && <PartialNotice>{t.omitted(count(state!.omitted))}</PartialNotice>}
      {all.length > 0 && search === "" && <CallGraph />}
    </Page>
  );
}

const textOf = ({ name, versions, zones }: ServiceRow): string =>
  [name, ...[...versions, ...zones].map((share) => share.name)].join(" ");

function Problems({ instances, unhealthy, drained, isCheckerMissing }: ServiceRow): JSX.Element {
  const t = text();
  if (instances + unhealthy + drained === 0) return <Badge level="problem">{t.noInstances}</Badge>;
  if (unhealthy + drained === 0 && !isCheckerMissing) return <>—</>;
  return (
    <span class="shares">
      {unhealthy > 0 && <Badge level="problem">{t.unhealthy(count(unhealthy))}</Badge>}
      {drained > 0 && <Badge level="note">{t.drained(count(drained))}</Badge>}
      {isCheckerMissing && <Badge level="warning">{t.noChecker}</Badge>}
    </span>
  );
}

function Change({ changedAtMs, changeSource }: Pick<Known, "changedAtMs" | "changeSource">): JSX.Element {
  const ageMs = Math.max(0, now.value - changedAtMs);
  const shown = changeSource === "watched" ? `> ${duration(ageMs)}` : ago(ageMs);
  return <span title={text().changeHints[changeSource]}>{shown}</span>;
}

/** Links to the readable prefixes when the user cannot list all services. */
function ReadablePrefixes({ error }: { readonly error: RequestError | undefined }): JSX.Element | null {
  const { prefixes = [] } = (error?.details ?? {}) as { readonly prefixes?: readonly string[] };
  if (prefixes.length === 0) return null;
  return (
    <div class="row">
      {text().mayRead}
      {prefixes.map((prefix) => (
        <NameLink key={prefix} to={`/services?prefix=${encodeURIComponent(prefix)}`} name={`${prefix}…`} />
      ))}
    </div>
  );
}
