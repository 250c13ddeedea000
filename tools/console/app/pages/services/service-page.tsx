// Detail page of a service: its instances, their health, and recently removed instances.
import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import { shellQuote } from "../../../../../lib/text/shell-quote.ts";
import type { InstanceRow, ServiceUpdate } from "../../../shared/services.ts";
import { serviceUpdateIntervalMs } from "../../../shared/services.ts";
import { session } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { useStream, whileVisible } from "../../lib/load.ts";
import { count } from "../../lib/number.ts";
import { ago, duration, now } from "../../lib/time.ts";
import { type Column, DataTable } from "../../ui/data-table.tsx";
import { EmptyState } from "../../ui/empty-state.tsx";
import { Explained } from "../../ui/explained.tsx";
import { Meter } from "../../ui/meter.tsx";
import { MoreBadge } from "../../ui/more-badge.tsx";
import { type Level, Notice, PartialNotice, Progress } from "../../ui/notice.tsx";
import { Badge, Breadcrumb, Page, Section, Stat, Stats } from "../../ui/page.tsx";
import { TruncatedText } from "../../ui/truncated-text.tsx";
import { CallGraph } from "./call-graph.tsx";
import { ConfigProblems } from "./config-problems.tsx";
import { Departures } from "./departures.tsx";
import { DrainDialog } from "./drain-dialog.tsx";
import { InstanceDialog } from "./instance-dialog.tsx";
import { ResumeButton } from "./resume-button.tsx";
import { Shares } from "./shares.tsx";

const text = texts({
  en: {
    services: "Services",
    instances: "Instances",
    caption: "Instance status",
    alive: "Healthy",
    newest: "Newest instance",
    newestHint: "since registration",
    weight: "Weight",
    health: "Health",
    healths: {
      alive: "Healthy",
      overdue: "Renewal overdue",
      unbound: "No lease",
      leaving: "Draining",
      unhealthy: "Unhealthy",
      drained: "Drained",
    },
    healthHints: {
      alive: "The lease is being renewed on time, and no health check fails.",
      overdue:
        "More than half of the TTL has elapsed since the last renewal. The instance is removed if its lease expires.",
      unbound: "The instance has no lease, so it stays registered even if its process exits.",
      leaving: "The instance is being deregistered.",
      unhealthy: "A health check fails. The instance receives no traffic until it passes.",
      drained: "The instance receives no traffic until it is resumed.",
    },
    kinds: { persistent: "Persistent", "go-zero": "go-zero" },
    noChecker: "No health checker is running for this service, so its instances keep their last status. To start one:",
    age: "Registered",
    expires: "Expires in",
    version: "Version",
    zone: "Zone",
    details: "Show details",
    versions: "Versions",
    history: "Revision history",
    address: "Address",
    action: "Action",
    drain: "Drain…",
    drainOf: (address: string) => `Drain ${address}`,
    none: "No registered instances",
    noneHint: "Clients that resolve this service get no endpoints. To run a command and register it:",
    stale: (age: string) => `The cluster is unavailable. Showing data from ${age} ago.`,
    omitted: (n: string) => `${n} more instances are not shown. Run quorate service show NAME to see all of them.`,
  },
  zh: {
    services: "服务",
    instances: "实例",
    caption: "实例状态",
    alive: "健康",
    newest: "最新实例",
    newestHint: "自注册以来",
    weight: "权重",
    health: "健康状况",
    healths: {
      alive: "健康",
      overdue: "续约逾期",
      unbound: "无租约",
      leaving: "摘除中",
      unhealthy: "不健康",
      drained: "已摘除",
    },
    healthHints: {
      alive: "实例按时续约，且没有失败的健康检查。",
      overdue: "距上次续约已超过 TTL 的一半。租约过期后实例将被移除。",
      unbound: "实例没有绑定租约，即使进程退出也会保持注册。",
      leaving: "实例正在注销。",
      unhealthy: "健康检查失败。检查通过之前，该实例不会接收流量。",
      drained: "恢复之前，该实例不会接收流量。",
    },
    kinds: { persistent: "持久实例", "go-zero": "go-zero" },
    noChecker: "此服务没有正在运行的健康检查器，其实例将保持最后的状态。要启动检查器：",
    age: "注册时间",
    expires: "剩余 TTL",
    version: "版本",
    zone: "可用区",
    details: "查看详情",
    versions: "版本分布",
    history: "修订历史",
    address: "地址",
    action: "操作",
    drain: "摘除……",
    drainOf: (address) => `摘除 ${address}`,
    none: "此服务目前没有已注册的实例",
    noneHint: "解析此服务的客户端会得到空列表。要启动程序并注册它：",
    stale: (age) => `集群不可用。显示的是 ${age}前的数据。`,
    omitted: (n) => `另有 ${n} 个实例未显示。在终端中运行 quorate service show NAME 可查看全部。`,
  },
});

const levels: { readonly [health in InstanceRow["health"]]: Level } = {
  alive: "good",
  overdue: "warning",
  unbound: "note",
  leaving: "note",
  unhealthy: "problem",
  drained: "note",
};

/** Codes of findings that duplicate the live parts of the page. */
const shownLive = /^config\.|^service\.(?:none|instance|permanent|persistent|leaving|unhealthy|drained|noChecker)/;

const unknownAgeMs = 3_000;

const isRouted = ({ health }: InstanceRow): boolean =>
  health === "alive" || health === "overdue" || health === "unbound";

export function ServicePage({ name }: { readonly name: string }): JSX.Element {
  const [{ update, atMs }, setUpdate] = useState<{ readonly update?: ServiceUpdate; readonly atMs: number }>({
    atMs: 0,
  });
  const [openKey, setOpenKey] = useState<string>();
  const [leaving, setLeaving] = useState<InstanceRow>();
  const error = useStream<ServiceUpdate>(whileVisible(`/services/${encodeURIComponent(name)}`), {
    intervalMs: serviceUpdateIntervalMs(update),
    onMessage: (line) => setUpdate({ update: line, atMs: Date.now() }),
    onDenied: () => setUpdate({ atMs: 0 }),
  });
  const open = update?.instances.find(({ key }) => key === openKey);
  const elapsedMs = Math.max(0, now.value - atMs);
  const t = text();
  return (
    <Page title={<Breadcrumb to="/services" list={t.services} name={name} />}>
      <Progress error={error} loadedAtMs={atMs} />
      {update !== undefined && update.staleMs > unknownAgeMs && (
        <Notice level="warning">{t.stale(duration(update.staleMs + elapsedMs))}</Notice>
      )}
      <ConfigProblems prefix={`${name}/.registry/`} />
      {update?.isCheckerMissing && (
        <Notice level="warning">
          {t.noChecker} <code>quorate registry serve --check-allow NETWORK:PORT</code>
        </Notice>
      )}
      {update !== undefined && update.instances.length > 0 && <Figures {...update} />}
      {update?.instances.length === 0 && (
        <EmptyState
          title={t.none}
          hint={t.noneHint}
          command={`quorate service register ${shellQuote(name)} --address HOST:PORT -- COMMAND`}
        />
      )}
      {update !== undefined && update.instances.length > 0 && (
        <Section title={t.instances}>
          <DataTable
            caption={t.caption}
            rows={update.instances}
            keyOf={({ key }) => key}
            columns={columnsOf(name, elapsedMs, setOpenKey, setLeaving)}
          />
          {update.omitted > 0 && <PartialNotice>{t.omitted(count(update.omitted))}</PartialNotice>}
        </Section>
      )}
      {update !== undefined && <CallGraph service={name} />}
      {update !== undefined && <Departures update={update} atMs={atMs} />}
      <Explained title={t.history} kind="service" name={name} except={shownLive} />
      {leaving !== undefined && (
        <DrainDialog
          service={name}
          instance={leaving}
          isLast={isRouted(leaving) && update?.instances.filter(isRouted).length === 1}
          onClose={() => setLeaving(undefined)}
        />
      )}
      {open !== undefined && <InstanceDialog instance={open} onClose={() => setOpenKey(undefined)} />}
    </Page>
  );
}

function Figures({ instances, versions, omitted }: ServiceUpdate): JSX.Element {
  const ages = instances.flatMap(({ ageMs }) => ageMs ?? []);
  const alive = instances.filter(({ health }) => health === "alive").length;
  const t = text();
  return (
    <Stats>
      <Stat label={t.instances} value={count(instances.length + omitted)} />
      <Stat label={t.alive} value={`${count(alive)} / ${count(instances.length)}`} />
      {versions.length > 0 && <Stat label={t.versions} value={<Shares shares={versions} />} />}
      {ages.length > 0 && <Stat label={t.newest} value={duration(Math.min(...ages))} hint={t.newestHint} />}
    </Stats>
  );
}

function columnsOf(
  service: string,
  elapsedMs: number,
  open: (key: string) => void,
  drain: (instance: InstanceRow) => void,
): readonly Column<InstanceRow>[] {
  const t = text();
  const action: Column<InstanceRow> = {
    title: t.action,
    isAction: true,
    isOmitted: !session.value?.canWrite,
    cell: (instance) =>
      // go-zero restores a deleted key at once, so its instances cannot be drained.
      instance.kind === "go-zero" ? null : instance.health === "leaving" || instance.health === "drained" ? (
        <ResumeButton service={service} instance={instance} />
      ) : (
        <button type="button" aria-label={t.drainOf(instance.address)} onClick={() => drain(instance)}>
          {t.drain}
        </button>
      ),
  };
  return [
    { title: t.address, cell: (instance) => <Place instance={instance} onOpen={() => open(instance.key)} /> },
    { title: t.health, cell: (instance) => <Health {...instance} /> },
    {
      title: t.age,
      isMinor: true,
      cell: ({ ageMs }) => (ageMs === undefined ? "—" : ago(ageMs + elapsedMs)),
    },
    {
      title: t.expires,
      cell: ({ remainingMs, ttlMs }) => <Lease remainingMs={remainingMs} ttlMs={ttlMs} elapsedMs={elapsedMs} />,
    },
    {
      title: t.version,
      isMinor: true,
      cell: ({ version }) => (version === undefined ? "—" : <TruncatedText>{version}</TruncatedText>),
    },
    {
      title: t.zone,
      isMinor: true,
      cell: ({ zone }) => (zone === undefined ? "—" : <TruncatedText>{zone}</TruncatedText>),
    },
    { title: t.weight, isNumber: true, isMinor: true, cell: ({ weight }) => count(weight) },
    action,
  ];
}

/** Shows an instance's address, ID and tags. */
function Place({ instance, onOpen }: { readonly instance: InstanceRow; readonly onOpen: () => void }): JSX.Element {
  const { address, id, kind } = instance;
  const tags = kind === "persistent" || kind === "go-zero" ? [text().kinds[kind], ...instance.tags] : instance.tags;
  return (
    <>
      <button type="button" class="link" title={text().details} onClick={onOpen}>
        <TruncatedText>{address}</TruncatedText>
      </button>
      {id !== address && (
        <span class="sub">
          <TruncatedText>{id}</TruncatedText>
        </span>
      )}
      {tags.length > 0 && (
        <span class="shares">
          {tags.map((tag) => (
            <Badge key={tag}>
              <TruncatedText>{tag}</TruncatedText>
            </Badge>
          ))}
          <MoreBadge omitted={instance.omittedTags} />
        </span>
      )}
    </>
  );
}

function Health({ health, reason }: InstanceRow): ComponentChildren {
  const { healths, healthHints } = text();
  return (
    <>
      <span title={healthHints[health]}>
        <Badge level={levels[health]}>{healths[health]}</Badge>
      </span>
      {reason !== undefined && (
        <span class="sub">
          <TruncatedText>{reason}</TruncatedText>
        </span>
      )}
    </>
  );
}

interface LeaseProps {
  readonly remainingMs: number | undefined;
  readonly ttlMs: number | undefined;
  readonly elapsedMs: number;
}

/** Shows the remaining TTL, counted down locally between updates. */
function Lease({ remainingMs, ttlMs, elapsedMs }: LeaseProps): ComponentChildren {
  if (remainingMs === undefined || ttlMs === undefined) return "—";
  const leftMs = Math.max(0, remainingMs - elapsedMs);
  const level = leftMs < ttlMs / 2 ? "warning" : "good";
  return <Meter label={text().expires} share={leftMs / ttlMs} text={duration(leftMs)} level={level} />;
}
