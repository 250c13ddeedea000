// Revision history of a key, with a diff between two versions and restore.

import type { JSX } from "preact";
import { useRef, useState } from "preact/hooks";
import type { KeyHistory, KeyId, KeyVersion } from "../../../shared/keys.ts";
import { session } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { useLoaded } from "../../lib/load.ts";
import { bytes } from "../../lib/number.ts";
import { type Column, DataTable } from "../../ui/data-table.tsx";
import { Dialog } from "../../ui/dialog.tsx";
import { DiffView } from "../../ui/diff-view.tsx";
import { ErrorNotice, PartialNotice } from "../../ui/notice.tsx";
import { toEditable } from "./editable.ts";
import { type Put, RestoreDialog, type RestoreDialogProps } from "./restore-dialog.tsx";

const text = texts({
  en: {
    history: "History",
    compareHint: "Select two versions to compare them.",
    revision: "Revision",
    what: "Event",
    value: "Value",
    size: "Size",
    created: "created",
    written: "updated",
    deleted: {
      request: "deleted",
      "lease-expired": "deleted: lease expired",
      "lease-revoked": "deleted: lease revoked",
    },
    time: "Time",
    client: "Client",
    now: "current",
    pick: (revision: number) => `Compare revision ${revision}`,
    difference: (from: number, to: number) => `From revision ${from} to ${to}`,
    restore: "Restore",
    loadEarlier: "Load versions from before the key was last created",
    loadOlder: "Load older versions",
    loading: "Loading…",
    before: {
      nothing: "End of history.",
      compacted: "Older revisions have been compacted.",
      more: "Older versions are not shown.",
      unknown: "Older versions may exist.",
    },
  },
  zh: {
    history: "历史记录",
    compareHint: "选择两个版本即可查看差异。",
    revision: "修订版本",
    what: "事件",
    value: "值",
    size: "大小",
    created: "创建",
    written: "更新",
    deleted: { request: "删除", "lease-expired": "删除：租约到期", "lease-revoked": "删除：租约被撤销" },
    time: "时间",
    client: "客户端",
    now: "当前",
    pick: (revision: number) => `比较修订版本 ${revision}`,
    difference: (from: number, to: number) => `从修订版本 ${from} 到 ${to}`,
    restore: "恢复",
    loadEarlier: "加载该键最近一次创建之前的版本",
    loadOlder: "加载更早的版本",
    loading: "正在加载……",
    before: {
      nothing: "以上是全部历史。",
      compacted: "更早的修订版本已被压缩。",
      more: "更早的版本未显示。",
      unknown: "可能还有更早的版本。",
    },
  },
});

export interface KeyHistoryViewProps {
  readonly id: KeyId;
  /** The key's current mod revision, or 0 if it does not exist. The history reloads when this changes. */
  readonly revision: number | undefined;
  onRestored(): void;
}

/** Loads the newest versions, and older pages on request. */
function useHistory(id: KeyId, revision: number | undefined) {
  const pathOf = (query: Record<string, string>): string =>
    `/keys/history?${new URLSearchParams({ key: id, ...query })}`;
  // Earlier lives of the key are searched only on request, or if the key no longer exists.
  const first = useLoaded<KeyHistory>(
    revision === undefined ? undefined : pathOf({ now: String(revision), ...(revision === 0 && { all: "" }) }),
    { isFixed: true },
  );
  // What was shown when the user asked for more.
  const [extended, setExtended] = useState<readonly KeyVersion[]>([]);
  const end = extended.at(-1)?.revision;
  const older = useLoaded<KeyHistory>(end === undefined ? undefined : pathOf({ until: String(end - 1), all: "" }), {
    isFixed: true,
  });
  // The table stays in place while a write reloads it, but not once the key can no longer be read.
  const newest = useRef<KeyHistory>(undefined);
  if (revision === undefined || first.value !== undefined || first.error !== undefined) newest.current = first.value;
  let history = newest.current;
  const oldest = history?.versions.at(-1)?.revision ?? 0;
  // After more than a page of writes, the older versions no longer join the newest.
  const isJoined = end !== undefined && oldest <= extended[0]!.revision;
  if (history !== undefined && isJoined) {
    const rest = [...extended, ...(older.value?.versions ?? [])].filter((version) => version.revision < oldest);
    history = { ...history, versions: [...history.versions, ...rest], before: older.value?.before ?? "more" };
  }
  return {
    history,
    error: first.error ?? older.error,
    isLoading: revision !== undefined && (history === undefined || (isJoined && older.value === undefined)),
    loadOlder: () => setExtended(history?.versions ?? []),
  };
}

export function KeyHistoryView({ id, revision, onRestored }: KeyHistoryViewProps): JSX.Element {
  const [isOpen, setOpen] = useState(false);
  const wanted = isOpen || revision === 0;
  const { history, error, isLoading, loadOlder } = useHistory(id, wanted ? revision : undefined);
  const t = text();
  return (
    <details class="history" open={wanted} onToggle={({ currentTarget }) => setOpen(currentTarget.open)}>
      <summary>{t.history}</summary>
      <ErrorNotice error={error} loadedAtMs={0} />
      {history !== undefined && history.versions.length > 0 && (
        <Versions id={id} history={history} onRestored={onRestored} />
      )}
      {isLoading || history === undefined ? (
        error === undefined && <p class="quiet">{t.loading}</p>
      ) : history.before === "more" || history.before === "unknown" ? (
        <PartialNotice>
          {t.before[history.before]}{" "}
          <button type="button" onClick={loadOlder}>
            {history.before === "more" ? t.loadOlder : t.loadEarlier}
          </button>
        </PartialNotice>
      ) : (
        <p class="quiet">{t.before[history.before]}</p>
      )}
    </details>
  );
}

interface VersionsProps {
  readonly id: KeyId;
  readonly history: KeyHistory;
  onRestored(): void;
}

function Versions({ id, history, onRestored }: VersionsProps): JSX.Element {
  const { versions } = history;
  const puts = versions.filter((version) => version.kind === "put");
  const [picked, setPicked] = useState<readonly number[]>([]);
  // The dialog keeps the version that was current when it opened, so that a later write makes the restore fail.
  const [restored, setRestored] = useState<Pick<RestoreDialogProps, "current" | "wanted">>();
  const pick = (revision: number): void =>
    setPicked((old) => (old.includes(revision) ? old.filter((one) => one !== revision) : [...old.slice(-1), revision]));
  const pair = puts.filter(({ revision }) => picked.includes(revision));
  const [newer, older] = pair;
  const current = versions[0]?.kind === "put" ? versions[0] : undefined;
  const columns: readonly Column<KeyVersion>[] = [
    {
      title: text().revision,
      cell: (version) =>
        version.kind === "delete" ? (
          version.revision
        ) : (
          <label class="check">
            <input
              type="checkbox"
              aria-label={text().pick(version.revision)}
              checked={picked.includes(version.revision)}
              onChange={() => pick(version.revision)}
            />
            {version.revision}
          </label>
        ),
    },
    {
      title: text().what,
      cell: (version) =>
        `${version.kind === "delete" ? text().deleted[version.attribution?.cause ?? "request"] : version.version === 1 ? text().created : text().written}${version === versions[0] ? ` (${text().now})` : ""}`,
    },
    ...(versions.some(({ attribution }) => attribution !== undefined) ? attributionColumns() : []),
    {
      title: text().value,
      isMinor: true,
      cell: (version) => (version.kind === "put" ? <span class="value-start">{startOf(version)}</span> : ""),
    },
    {
      title: text().size,
      isNumber: true,
      cell: (version) => (version.kind === "put" ? bytes(version.value.bytes) : ""),
    },
    {
      title: text().restore,
      isAction: true,
      isOmitted: !session.value!.canWrite,
      cell: (version) =>
        version.kind === "put" &&
        version !== versions[0] && (
          <button type="button" class="plain" onClick={() => setRestored({ current, wanted: version })}>
            {text().restore}
          </button>
        ),
    },
  ];
  return (
    <div class="stack">
      {puts.length > 1 && <p class="quiet">{text().compareHint}</p>}
      <DataTable
        caption={text().history}
        columns={columns}
        rows={versions}
        keyOf={({ revision, kind }) => `${revision} ${kind}`}
      />
      {newer !== undefined && older !== undefined && (
        <Dialog title={text().difference(older.revision, newer.revision)} onClose={() => setPicked([])} isWide>
          <DiffView
            label={text().difference(older.revision, newer.revision)}
            before={toEditable(older.value)}
            after={toEditable(newer.value)}
          />
        </Dialog>
      )}
      {restored !== undefined && (
        <RestoreDialog
          id={id}
          {...restored}
          onClose={() => setRestored(undefined)}
          onRestored={() => {
            setRestored(undefined);
            onRestored();
          }}
        />
      )}
    </div>
  );
}

const attributionColumns = (): readonly Column<KeyVersion>[] => [
  {
    title: text().time,
    cell: ({ attribution }) =>
      attribution && (
        <time dateTime={attribution.time} title={attribution.time}>
          {new Date(attribution.time).toLocaleString(document.documentElement.lang || undefined)}
        </time>
      ),
  },
  {
    title: text().client,
    isMinor: true,
    cell: ({ attribution }) => [attribution?.user, attribution?.address].filter(Boolean).join(", "),
  },
];

const startOf = ({ value }: Put): string => value.text.slice(0, 80);
