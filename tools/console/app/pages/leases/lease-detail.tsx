import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { LeaseView } from "../../../shared/leases.ts";
import { session } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { useLoaded } from "../../lib/load.ts";
import { count } from "../../lib/number.ts";
import { Link, navigate, pathTo } from "../../lib/router.tsx";
import { duration } from "../../lib/time.ts";
import { EmptyState } from "../../ui/empty-state.tsx";
import { ErrorNotice } from "../../ui/notice.tsx";
import { Page, Section, Stat, Stats } from "../../ui/page.tsx";
import { Countdown, LastRenewed } from "./countdown.tsx";
import { KeyList } from "./key-list.tsx";
import { RevokeDialog } from "./revoke-dialog.tsx";

const text = texts({
  en: {
    title: "Lease",
    gone: "Lease not found",
    goneHint: "The lease expired or was revoked, and its keys were deleted.",
    all: "All leases",
    left: "Remaining TTL",
    leftHint: "unless renewed",
    lastRenewed: "Last renewed",
    ttl: "Granted TTL",
    keys: (some: string) => `Attached keys: ${some}`,
    hidden: "Attached keys: permission denied",
    revoke: "Revoke…",
  },
  zh: {
    title: "租约",
    gone: "租约不存在",
    goneHint: "该租约已过期或被撤销，绑定的键已删除。",
    all: "全部租约",
    left: "剩余 TTL",
    leftHint: "除非续约",
    lastRenewed: "上次续约",
    ttl: "授予的 TTL",
    keys: (some) => `绑定的键：${some}`,
    hidden: "绑定的键：权限不足",
    revoke: "撤销……",
  },
});

const refreshMs = 3_000;

export function LeaseDetail({ id }: { readonly id: string }): JSX.Element {
  const { value, error, loadedAtMs } = useLoaded<LeaseView>(pathTo("leases", id), { intervalMs: refreshMs });
  const [isRevoking, setRevoking] = useState(false);
  const isGone = error?.code === "NOT_FOUND";
  return (
    <Page
      title={
        <>
          {text().title} <span class="mono">{id}</span>
        </>
      }
      actions={
        session.value?.canWrite && value !== undefined && !isGone ? (
          <button type="button" class="danger" onClick={() => setRevoking(true)}>
            {text().revoke}
          </button>
        ) : undefined
      }
    >
      {isGone ? (
        <EmptyState title={text().gone} hint={text().goneHint}>
          <Link to="/leases">{text().all}</Link>
        </EmptyState>
      ) : (
        <>
          <ErrorNotice error={error} loadedAtMs={loadedAtMs} />
          {value !== undefined && (
            <>
              <Stats>
                <Stat
                  label={text().left}
                  value={<Countdown {...value} loadedAtMs={loadedAtMs} />}
                  hint={text().leftHint}
                />
                <Stat label={text().lastRenewed} value={<LastRenewed {...value} loadedAtMs={loadedAtMs} />} />
                <Stat label={text().ttl} value={duration(value.ttlMs)} />
              </Stats>
              <Section title={value.keyCount === undefined ? text().hidden : text().keys(count(value.keyCount))}>
                <KeyList lease={value} />
              </Section>
            </>
          )}
        </>
      )}
      {isRevoking && (
        <RevokeDialog
          id={id}
          onClose={(isDone) => {
            setRevoking(false);
            if (isDone) navigate("/leases");
          }}
        />
      )}
    </Page>
  );
}
