// Revision history of a key, with a diff between two versions and restore.

import type { JSX } from "preact";
import { useRef, useState } from "preact/hooks";
import type { KeyHistory, KeyId, KeyVersion, PutRequest } from "../../../shared/keys.ts";
import { session } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { useLoaded } from "../../lib/load.ts";
import { bytes } from "../../lib/number.ts";
import { useMutation } from "../../lib/use-mutation.ts";
import { type Column, DataTable } from "../../ui/data-table.tsx";
import { ConfirmButtons, Dialog } from "../../ui/dialog.tsx";
import { DiffView } from "../../ui/diff-view.tsx";
import { ErrorNotice, Notice, PartialNotice } from "../../ui/notice.tsx";
import { toast } from "../../ui/toasts.tsx";
import { toEditable } from "./editable.ts";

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
    compare: "Compare",
    pick: (revision: number) => `Compare revision ${revision}`,
    difference: (from: number, to: number) => `From revision ${from} to ${to}`,
    restore: "Restore",
    restoreTitle: (revision: number) => `Restore revision ${revision}?`,
    restoreHint: "The key will be set to its value at this revision. Changes:",
    changed: "The key was modified by another client. Close this dialog and review the current value.",
    restored: "Restored",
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
    compare: "比较",
    pick: (revision: number) => `比较修订版本 ${revision}`,
    difference: (from: number, to: number) => `从修订版本 ${from} 到 ${to}`,
    restore: "恢复",
    restoreTitle: (revision: number) => `恢复到修订版本 ${revision}？`,
    restoreHint: "该键将恢复为当时的内容。将要更改的内容如下：",
    changed: "该键已被其他客户端修改。请关闭此对话框并查看当前值。",
    restored: "已恢复",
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

type Put = KeyVersion & { readonly kind: "put" };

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
  // The table stays in place while a write reloads it.
  const newest = useRef<KeyHistory>(undefined);
  if (first.value !== undefined || first.error !== undefined) newest.current = first.value;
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
  const [restored, setRestored] = useState<Pick<RestoreProps, "current" | "wanted">>();
  const pick = (revision: number): void =>
    setPicked((old) => (old.includes(revision) ? old.filter((one) => one !== revision) : [...old.slice(-1), revision]));
  const pair = puts.filter(({ revision }) => picked.includes(revision));
  const [newer, older] = pair;
  const current = versions[0]?.kind === "put" ? versions[0] : undefined;
  const columns: readonly Column<KeyVersion>[] = [
    { title: text().revision, cell: ({ revision }) => revision },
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
      title: text().compare,
      cell: (version) =>
        version.kind === "put" && (
          <input
            type="checkbox"
            aria-label={text().pick(version.revision)}
            checked={picked.includes(version.revision)}
            onChange={() => pick(version.revision)}
          />
        ),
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
        <>
          <h3>{text().difference(older.revision, newer.revision)}</h3>
          <VersionDiff before={older} after={newer} label={text().difference(older.revision, newer.revision)} />
        </>
      )}
      {restored !== undefined && (
        <Restore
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

interface VersionDiffProps {
  readonly label: string;
  readonly before: Put | undefined;
  readonly after: Put;
}

function VersionDiff({ label, before, after }: VersionDiffProps): JSX.Element {
  const from = before === undefined ? "" : toEditable(before.value);
  return <DiffView label={label} before={from} after={toEditable(after.value)} />;
}

interface RestoreProps extends Pick<VersionsProps, "id" | "onRestored"> {
  /** The current version, if the key exists. */
  readonly current: Put | undefined;
  readonly wanted: Put;
  onClose(): void;
}

function Restore({ id, current, wanted, onClose, onRestored }: RestoreProps): JSX.Element {
  const { error, send } = useMutation();
  const isConflict = error?.code === "CONFLICT";
  const restore = async (): Promise<void> => {
    const request: PutRequest = { key: id, value: wanted.value, revision: current?.revision ?? 0 };
    if (!(await send("/keys/put", request))) return;
    toast(text().restored);
    onRestored();
  };
  return (
    <Dialog title={text().restoreTitle(wanted.revision)} onClose={onClose} isWide>
      <div class="stack">
        <p>{text().restoreHint}</p>
        <VersionDiff before={current} after={wanted} label={text().restoreHint} />
        {error !== undefined && <Notice level="problem">{isConflict ? text().changed : error.message}</Notice>}
        <ConfirmButtons
          label={text().restore}
          kind="primary"
          disabled={isConflict}
          onConfirm={restore}
          onCancel={onClose}
        />
      </div>
    </Dialog>
  );
}
