import type { JSX } from "preact";
import type { OverviewMember, StoreSize } from "../../../shared/overview.ts";
import { texts } from "../../lib/language.ts";
import { bytes, count } from "../../lib/number.ts";
import { duration, shortTime } from "../../lib/time.ts";
import { type Column, DataTable } from "../../ui/data-table.tsx";
import { Meter } from "../../ui/meter.tsx";
import type { Level } from "../../ui/notice.tsx";
import { Badge, Section } from "../../ui/page.tsx";

const text = texts({
  en: {
    title: "Members",
    caption: "Member status",
    name: "Member",
    roles: { leader: "leader", follower: "follower", learner: "learner" },
    address: "Address",
    version: "Version",
    response: "Response time",
    unreachable: "Unreachable",
    lasted: (age: string, isLowerBound: boolean) => (isLowerBound ? `for at least ${age}` : `for ${age}`),
    lag: "Apply lag",
    store: "DB size",
    ofQuota: (size: string, quota: string) => `${size} of ${quota}`,
  },
  zh: {
    title: "成员",
    caption: "成员状态",
    name: "成员",
    roles: { leader: "领导者", follower: "跟随者", learner: "学习者" },
    address: "地址",
    version: "版本",
    response: "响应时间",
    unreachable: "不可达",
    lasted: (age, isLowerBound) => (isLowerBound ? `至少已 ${age}` : `已 ${age}`),
    lag: "待应用条目",
    store: "数据库大小",
    ofQuota: (size, quota) => `${size} / ${quota}`,
  },
});

/** A member has no name until it first starts, so fall back to its ID. */
export const nameOf = ({ name, id }: OverviewMember): string => name || id;

export function Members({ members }: { readonly members: readonly OverviewMember[] }): JSX.Element {
  const { title, caption, roles, ...names } = text();
  const columns: readonly Column<OverviewMember>[] = [
    {
      title: names.name,
      cell: (member) => (
        <span class="row">
          {nameOf(member)}
          {/* Whether an unreachable voter is the leader or a follower is unknown. */}
          {(member.outage === undefined || member.role === "learner") && (
            <span class={member.role === "leader" ? "badge leading" : "badge"}>{roles[member.role]}</span>
          )}
          {member.alarms.map((alarm) => (
            <Badge key={alarm} level="problem">
              {alarm}
            </Badge>
          ))}
        </span>
      ),
    },
    { title: names.response, cell: (member) => <ResponseTime member={member} /> },
    { title: names.store, cell: ({ store }) => store !== undefined && <Store store={store} /> },
    { title: names.lag, isNumber: true, isMinor: true, cell: ({ lag }) => (lag === undefined ? "" : count(lag)) },
    { title: names.version, isMinor: true, cell: ({ version }) => version },
    { title: names.address, isMinor: true, cell: ({ address }) => <code>{address}</code> },
  ];
  return (
    <Section title={title}>
      <DataTable caption={caption} columns={columns} rows={members} keyOf={({ id }) => id} />
    </Section>
  );
}

function ResponseTime({ member: { outage, responseTimeMs } }: { readonly member: OverviewMember }): JSX.Element {
  if (outage === undefined) return <>{responseTimeMs === undefined ? "" : shortTime(responseTimeMs)}</>;
  return (
    <>
      <Badge level="problem">{text().unreachable}</Badge>{" "}
      {text().lasted(duration(outage.durationMs), outage.isLowerBound)}
      <br />
      <small>{outage.reason}</small>
    </>
  );
}

const warningShare = 0.8;
const problemShare = 0.95;

function Store({ store: { usedBytes: size, quotaBytes } }: { readonly store: StoreSize }): JSX.Element {
  if (quotaBytes === undefined || quotaBytes === 0) return <>{bytes(size)}</>;
  const share = size / quotaBytes;
  const level: Level = share >= problemShare ? "problem" : share >= warningShare ? "warning" : "good";
  return (
    <Meter label={text().store} share={share} level={level} text={text().ofQuota(bytes(size), bytes(quotaBytes))} />
  );
}
