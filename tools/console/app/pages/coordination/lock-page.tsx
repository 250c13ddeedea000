// Detail page of a lock, election or semaphore: holders, waiters, previous holders and forced release.
import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import type { ContenderInfo, LockDetail, LockQueue } from "../../../shared/coordination.ts";
import { session } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { useLoaded } from "../../lib/load.ts";
import { count } from "../../lib/number.ts";
import { ago, duration, now } from "../../lib/time.ts";
import { type Column, DataTable } from "../../ui/data-table.tsx";
import { EmptyState } from "../../ui/empty-state.tsx";
import { Explained } from "../../ui/explained.tsx";
import { PartialNotice, Progress } from "../../ui/notice.tsx";
import { Badge, Breadcrumb, Page, Section } from "../../ui/page.tsx";
import { ContenderName, HeldFor, kindName, WaitsFor } from "./contender.tsx";
import { ReleaseDialog } from "./release-dialog.tsx";

const text = texts({
  en: {
    coordination: "Coordination",
    holders: "Current holders",
    waiters: "Waiters",
    earlier: "Previous holders",
    captions: { holders: "Holders", waiters: "Wait queue", earlier: "Holder history" },
    who: "Client",
    heldFor: "Held for",
    waitsFor: "Wait time",
    token: "Fencing token",
    place: "Position",
    expires: "Expires in",
    noLease: "No lease",
    release: "Release…",
    releaseOf: (who: string) => `Release the lock held by ${who}`,
    action: "Action",
    noWaiters: "No waiters.",
    noneEarlier: (age: string) => `No releases observed since monitoring started ${age} ago.`,
    gone: "Released",
    permits: (held: string, all: string) => `${held} of ${all} permits in use`,
    more: (n: string) => `${n} more are not shown.`,
    free: "No holders or waiters",
    history: "Revision history",
  },
  zh: {
    coordination: "协调",
    holders: "当前持有者",
    waiters: "等待者",
    earlier: "历史持有者",
    captions: { holders: "持有者列表", waiters: "等待队列", earlier: "持有者记录" },
    who: "客户端",
    heldFor: "持有时长",
    waitsFor: "等待时长",
    token: "防护令牌（fencing token）",
    place: "排队序号",
    expires: "剩余 TTL",
    noLease: "无租约",
    release: "释放……",
    releaseOf: (who) => `释放 ${who} 持有的锁`,
    action: "操作",
    noWaiters: "没有等待者。",
    noneEarlier: (age) => `自 ${age}前开始监控以来，未观察到释放。`,
    gone: "释放时间",
    permits: (held, all) => `已占用 ${held} / ${all} 个许可`,
    more: (n) => `另有 ${n} 个未显示。`,
    free: "没有持有者和等待者",
    history: "修订历史",
  },
});

const refreshMs = 1_500;

export function LockPage({ name }: { readonly name: string }): JSX.Element {
  const path = `/coordination/names/${encodeURIComponent(name)}`;
  const { value, error, loadedAtMs, reload } = useLoaded<LockDetail>(path, { intervalMs: refreshMs });
  const [released, setReleased] = useState<ContenderInfo>();
  const elapsedMs = Math.max(0, now.value - loadedAtMs);
  const t = text();
  return (
    <Page title={<Title name={name} kinds={value?.lines.map(({ kind }) => kindName(kind)) ?? []} />}>
      <Progress error={error} loadedAtMs={loadedAtMs} />
      {value?.lines.length === 0 && <EmptyState title={t.free} />}
      {value?.lines.map((line) => (
        <Line
          key={line.holders[0]?.key === name ? "single key" : "queue"}
          line={line}
          elapsedMs={elapsedMs}
          onRelease={setReleased}
        />
      ))}
      {value !== undefined && <Earlier detail={value} elapsedMs={elapsedMs} />}
      {value !== undefined && (
        <Explained
          title={t.history}
          kind={value.lines[0]?.kind === "election" ? "election" : "lock"}
          name={name}
          except={shownLive}
        />
      )}
      {released !== undefined && (
        <ReleaseDialog
          name={name}
          contender={released}
          onClose={() => {
            setReleased(undefined);
            reload();
          }}
        />
      )}
    </Page>
  );
}

/** Codes of findings that duplicate the live holder and waiter tables. */
const shownLive =
  /^(?:lock\.(?:none|held|waiting|readWrite|semaphore|revoke)|election\.(?:none|leader|candidate|singleton|schedule)|waiters\.|holder\.)/;

export function Title({ name, kinds }: { readonly name: string; readonly kinds: readonly string[] }): JSX.Element {
  return (
    <>
      <Breadcrumb to="/coordination" list={text().coordination} name={name} />{" "}
      {kinds.map((kind) => (
        <Badge key={kind}>{kind}</Badge>
      ))}
    </>
  );
}

interface LineProps {
  readonly line: LockQueue;
  readonly elapsedMs: number;
  readonly onRelease: (contender: ContenderInfo) => void;
}

function Line({ line, elapsedMs, onRelease }: LineProps): JSX.Element {
  const { holders, waiters, permits, omitted } = line;
  const t = text();
  const who: Column<ContenderInfo> = { title: t.who, cell: (contender) => <ContenderName contender={contender} /> };
  const expires: Column<ContenderInfo> = {
    title: t.expires,
    isMinor: true,
    cell: ({ remainingMs }) => (remainingMs === undefined ? t.noLease : duration(Math.max(0, remainingMs - elapsedMs))),
  };
  const action: Column<ContenderInfo> = {
    title: t.action,
    isAction: true,
    isOmitted: !session.value?.canWrite,
    cell: (contender) => (
      <button
        type="button"
        class="danger"
        aria-label={t.releaseOf(nameOf(contender))}
        onClick={() => onRelease(contender)}
      >
        {t.release}
      </button>
    ),
  };
  return (
    <>
      <Section title={t.holders}>
        <DataTable
          caption={t.captions.holders}
          rows={holders}
          keyOf={({ key }) => key}
          columns={[
            who,
            { title: t.heldFor, cell: (contender) => <HeldFor contender={contender} elapsedMs={elapsedMs} /> },
            { title: t.token, isMinor: true, isNumber: true, cell: ({ token }) => token },
            expires,
            action,
          ]}
        />
        {permits !== undefined && <small>{t.permits(count(holders.length), count(permits))}</small>}
      </Section>
      <Section title={t.waiters}>
        <DataTable
          caption={t.captions.waiters}
          rows={waiters}
          empty={<p class="quiet">{t.noWaiters}</p>}
          keyOf={({ key }) => key}
          columns={[
            who,
            { title: t.waitsFor, cell: (contender) => <WaitsFor contender={contender} elapsedMs={elapsedMs} /> },
            {
              title: t.place,
              isMinor: true,
              isNumber: true,
              cell: (contender) => count(waiters.indexOf(contender) + 1),
            },
            expires,
          ]}
        />
        {omitted > 0 && <PartialNotice>{t.more(count(omitted))}</PartialNotice>}
      </Section>
    </>
  );
}

export const nameOf = ({ value, host, leaseId }: ContenderInfo): string => value ?? host ?? leaseId;

function Earlier({
  detail,
  elapsedMs,
}: {
  readonly detail: LockDetail;
  readonly elapsedMs: number;
}): ComponentChildren {
  const t = text();
  return (
    <Section title={t.earlier}>
      <DataTable
        caption={t.captions.earlier}
        rows={detail.earlier}
        empty={<p class="quiet">{t.noneEarlier(duration(detail.watchedMs + elapsedMs))}</p>}
        keyOf={({ contender }) => `${contender.token} ${contender.key}`}
        columns={[
          { title: t.who, cell: ({ contender }) => <ContenderName contender={contender} /> },
          { title: t.gone, cell: ({ goneMs }) => ago(goneMs + elapsedMs) },
          { title: t.token, isMinor: true, isNumber: true, cell: ({ contender }) => contender.token },
        ]}
      />
      {detail.omittedEarlier > 0 && <PartialNotice>{t.more(count(detail.omittedEarlier))}</PartialNotice>}
    </Section>
  );
}
