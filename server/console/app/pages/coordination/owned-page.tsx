// Detail page of a lock, election or semaphore: holders, waiters, previous holders and forced release.
import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import { shellQuote } from "../../../../lib/shell-quote.ts";
import type { OwnedDetail, OwnedKind, OwnedLine, Party } from "../../../shared/coordination.ts";
import { session } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { useLoaded } from "../../lib/load.ts";
import { count } from "../../lib/number.ts";
import { Link } from "../../lib/router.tsx";
import { duration, now } from "../../lib/time.ts";
import { type Column, DataTable } from "../../ui/data-table.tsx";
import { EmptyState } from "../../ui/empty-state.tsx";
import { Explained } from "../../ui/explained.tsx";
import { Progress } from "../../ui/notice.tsx";
import { Badge, Page, Section } from "../../ui/page.tsx";
import { Word } from "../../ui/truncated-text.tsx";
import { HeldFor, kindName, WaitsFor, Who } from "./party.tsx";
import { ReleaseDialog } from "./release-dialog.tsx";

const text = texts({
  en: {
    coordination: "Coordination",
    holders: "Current holders",
    waiters: "Waiters",
    earlier: "Previous holders",
    captions: { holders: "Holders", waiters: "Wait queue", earlier: "Holder history" },
    who: "Who",
    heldFor: "Held for",
    waitsFor: "Wait time",
    token: "Fencing token",
    place: "Place",
    expires: "Expires in",
    release: "Release…",
    releaseOf: (who: string) => `Release the lock held by ${who}`,
    action: "Action",
    nobodyWaits: "No waiters.",
    noneEarlier: (age: string) => `No releases observed since monitoring started ${age} ago.`,
    gone: "Until",
    ago: (age: string) => `${age} ago`,
    permits: (held: string, all: string) => `${held} of ${all} permits in use`,
    more: (n: string) => `${n} more are not shown.`,
    free: "Not locked",
    freeHint: "This lock has no holders or waiters. To hold it while a command runs:",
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
    release: "释放……",
    releaseOf: (who) => `释放 ${who} 持有的锁`,
    action: "操作",
    nobodyWaits: "没有等待者。",
    noneEarlier: (age) => `自 ${age}前开始监控以来，未观察到释放。`,
    gone: "释放时间",
    ago: (age) => `${age}前`,
    permits: (held, all) => `已占用 ${held} / ${all} 个许可`,
    more: (n) => `另有 ${n} 个未显示。`,
    free: "未加锁",
    freeHint: "此锁没有持有者和等待者。要在命令运行期间持有它：",
    history: "修订历史",
  },
});

const refreshMs = 1_500;

export function OwnedPage({ name }: { readonly name: string }): JSX.Element {
  const path = `/coordination/names/${encodeURIComponent(name)}`;
  const { value, error, loadedAtMs, reload } = useLoaded<OwnedDetail>(path, { everyMs: refreshMs });
  const [released, setReleased] = useState<Party>();
  const passedMs = Math.max(0, now.value - loadedAtMs);
  const t = text();
  return (
    <Page title={<Title name={name} kinds={value?.lines.map(({ kind }) => kind) ?? []} />}>
      <Progress error={error} loadedAtMs={loadedAtMs} />
      {value?.lines.length === 0 && (
        <EmptyState title={t.free} hint={t.freeHint} command={`quorate lock ${shellQuote(name)} -- COMMAND`} />
      )}
      {value?.lines.map((line) => (
        <Line key={line.kind} line={line} passedMs={passedMs} onRelease={setReleased} />
      ))}
      {value !== undefined && <Earlier detail={value} passedMs={passedMs} />}
      {value !== undefined && (
        <Explained
          title={t.history}
          kind={value.lines[0]?.kind === "election" ? "election" : "lock"}
          name={name}
          except={toldAbove}
        />
      )}
      {released !== undefined && (
        <ReleaseDialog
          name={name}
          party={released}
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
const toldAbove =
  /^(?:lock\.(?:none|held|waiting|readWrite|semaphore|takeAway)|election\.(?:none|leader|candidate)|line\.|holder\.)/;

function Title({ name, kinds }: { readonly name: string; readonly kinds: readonly OwnedKind[] }): JSX.Element {
  return (
    <>
      <span class="trail">
        <Link to="/coordination">{text().coordination}</Link> /{" "}
      </span>
      <Word>{name}</Word>{" "}
      {kinds.map((kind) => (
        <Badge key={kind}>{kindName(kind)}</Badge>
      ))}
    </>
  );
}

interface LineProps {
  readonly line: OwnedLine;
  readonly passedMs: number;
  readonly onRelease: (party: Party) => void;
}

function Line({ line, passedMs, onRelease }: LineProps): JSX.Element {
  const { holders, waiters, permits, leftOut } = line;
  const t = text();
  const who: Column<Party> = { title: t.who, cell: (party) => <Who party={party} /> };
  const expires: Column<Party> = {
    title: t.expires,
    isMinor: true,
    cell: ({ remainingMs }) => duration(Math.max(0, remainingMs - passedMs)),
  };
  const action: Column<Party> = {
    title: t.action,
    isTitleHidden: true,
    cell: (party) => (
      <button type="button" class="danger" aria-label={t.releaseOf(nameOf(party))} onClick={() => onRelease(party)}>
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
            { title: t.heldFor, cell: (party) => <HeldFor party={party} passedMs={passedMs} /> },
            { title: t.token, isMinor: true, isNumber: true, cell: ({ token }) => token },
            expires,
            ...(session.value?.mayWrite ? [action] : []),
          ]}
        />
        {permits !== undefined && <small>{t.permits(count(holders.length), count(permits))}</small>}
      </Section>
      <Section title={t.waiters}>
        {waiters.length === 0 ? (
          <p class="quiet">{t.nobodyWaits}</p>
        ) : (
          <DataTable
            caption={t.captions.waiters}
            rows={waiters}
            keyOf={({ key }) => key}
            columns={[
              who,
              { title: t.waitsFor, cell: (party) => <WaitsFor party={party} passedMs={passedMs} /> },
              {
                title: t.place,
                isMinor: true,
                isNumber: true,
                cell: (party) => count(waiters.indexOf(party) + 1),
              },
              expires,
            ]}
          />
        )}
        {leftOut > 0 && <small>{t.more(count(leftOut))}</small>}
      </Section>
    </>
  );
}

export const nameOf = ({ value, host, leaseId }: Party): string => value ?? host ?? leaseId;

function Earlier({ detail, passedMs }: { readonly detail: OwnedDetail; readonly passedMs: number }): ComponentChildren {
  const t = text();
  return (
    <Section title={t.earlier}>
      {detail.earlier.length === 0 ? (
        <p class="quiet">{t.noneEarlier(duration(detail.watchedMs + passedMs))}</p>
      ) : (
        <DataTable
          caption={t.captions.earlier}
          rows={detail.earlier}
          keyOf={({ party }) => `${party.token} ${party.key}`}
          columns={[
            { title: t.who, cell: ({ party }) => <Who party={party} /> },
            { title: t.gone, cell: ({ goneMs }) => t.ago(duration(goneMs + passedMs)) },
            { title: t.token, isMinor: true, isNumber: true, cell: ({ party }) => party.token },
          ]}
        />
      )}
    </Section>
  );
}
