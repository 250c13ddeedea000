// Detail panel of a prefix or of the whole keyspace: key count, live events, export, import and bulk delete.

import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { DeleteBatchRequest, DeleteBatchResponse, KeyId, PrefixSize } from "../../../shared/keys.ts";
import { apiUrl, get, post, type RequestError, session } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { useLoaded } from "../../lib/load.ts";
import { count } from "../../lib/number.ts";
import { useMutation } from "../../lib/use-mutation.ts";
import { ConfirmButtons, Dialog } from "../../ui/dialog.tsx";
import { ErrorNotice, Notice } from "../../ui/notice.tsx";
import { Section } from "../../ui/page.tsx";
import { ChangesView } from "./changes-view.tsx";
import { ImportDialog } from "./import-dialog.tsx";
import { RecordNotice } from "./record-notice.tsx";

const text = texts({
  en: {
    all: "All keys",
    export: "Export as",
    import: "Import",
    keys: (keys: number) => (keys === 1 ? "1 key" : `${count(keys)} keys`),
    remove: "Delete prefix",
    removeTitle: (keys: number) => (keys === 1 ? "Delete 1 key?" : `Delete ${count(keys)} keys?`),
    removeHint:
      "All keys with this prefix are deleted in batches. Keys that are modified during the operation are kept.",
    stop: "Stop",
    close: "Close",
    progress: (deleted: number, keys: number) => `${count(deleted)} of ${count(keys)} deleted`,
    done: (deleted: number) => (deleted === 1 ? "Deleted 1 key." : `Deleted ${count(deleted)} keys.`),
    uncounted: "A response was lost, so more keys may have been deleted than were counted.",
    stopped: "Stopped; the remaining keys were not deleted.",
    failed: (deleted: string) => `Confirmed deletions: ${deleted}; the request that failed may have deleted more keys.`,
    kept: (kept: number) =>
      kept === 1
        ? "1 key was kept because it was modified during the operation."
        : `${count(kept)} keys were kept because they were modified during the operation.`,
  },
  zh: {
    all: "所有键",
    export: "导出为",
    import: "导入",
    keys: (keys: number) => `${count(keys)} 个键`,
    remove: "删除前缀",
    removeTitle: (keys: number) => `删除 ${count(keys)} 个键？`,
    removeHint: "将分批删除此前缀下的所有键。操作期间被修改的键会保留。",
    stop: "停止",
    close: "关闭",
    progress: (deleted: number, keys: number) => `已删除 ${count(deleted)} / ${count(keys)}`,
    done: (deleted: number) => `已删除 ${count(deleted)} 个键。`,
    uncounted: "有响应丢失，实际删除的键可能多于此数。",
    stopped: "已停止，其余的键未删除。",
    failed: (deleted: string) => `已确认删除 ${deleted} 个键，失败的请求可能删除了更多。`,
    kept: (kept: number) => `${count(kept)} 个键在操作期间被修改，已保留。`,
  },
});

export interface PrefixViewProps {
  /** The prefix; empty for all keys. */
  readonly id: KeyId;
  onTreeChanged(): void;
}

export function PrefixView({ id, onTreeChanged }: PrefixViewProps): JSX.Element {
  const query = new URLSearchParams({ prefix: id });
  const path = `/keys/count?${query}`;
  const { value, error, loadedAtMs, reload } = useLoaded<PrefixSize>(path);
  const [removed, setRemoved] = useState<PrefixSize>();
  const [isImporting, setImporting] = useState(false);
  const counting = useMutation();
  const askToRemove = (): Promise<boolean> =>
    counting.run(async (signal) => setRemoved(await get<PrefixSize>(`${path}&owner`, { signal })));
  const close = (): void => {
    setRemoved(undefined);
    reload();
    onTreeChanged();
  };
  return (
    <>
      <Section
        title={id === "" ? text().all : (value?.name ?? id).slice(0, 1_000)}
        actions={
          session.value!.canWrite &&
          id !== "" &&
          value !== undefined &&
          value.keys > 0 && (
            <button type="button" class="danger" onClick={() => void askToRemove()}>
              {text().remove}
            </button>
          )
        }
      >
        {/* The key browser already reports missing permissions. */}
        {error?.code !== "FORBIDDEN" && <ErrorNotice error={error} loadedAtMs={loadedAtMs} />}
        <ErrorNotice error={counting.error} loadedAtMs={0} />
        <p class="figure">{value === undefined ? " " : text().keys(value.keys)}</p>
        <div class="row">
          {value !== undefined && value.keys > 0 && (
            <>
              <span>{text().export}</span>
              <a href={exportUrl(id, "jsonl")} download>
                JSON Lines
              </a>
              <a href={exportUrl(id, "yaml")} download>
                YAML
              </a>
            </>
          )}
          {session.value!.canWrite && id === "" && (
            <button type="button" onClick={() => setImporting(true)}>
              {text().import}
            </button>
          )}
        </div>
      </Section>
      {error?.code !== "FORBIDDEN" && <ChangesView key={id} prefix={id} />}
      {isImporting && (
        <ImportDialog
          onClose={() => {
            setImporting(false);
            close();
          }}
        />
      )}
      {removed !== undefined && <RemovePrefix id={id} size={removed} onClose={close} />}
    </>
  );
}

const exportUrl = (prefix: KeyId, format: "jsonl" | "yaml"): string =>
  apiUrl(`/keys/export?${new URLSearchParams({ prefix, format })}`);

interface RemovePrefixProps {
  readonly id: KeyId;
  readonly size: PrefixSize;
  onClose(): void;
}

type State = "asking" | "deleting" | "done" | "stopped" | "failed";

function RemovePrefix({ id, size, onClose }: RemovePrefixProps): JSX.Element {
  const [state, setState] = useState<State>("asking");
  const [done, setDone] = useState({ deleted: 0, kept: 0 });
  const [error, setError] = useState<RequestError>();
  const isStopped = useRef(false);
  const [isUncounted, setUncounted] = useState(false);
  const [mounted] = useState(() => new AbortController());
  useEffect(() => () => mounted.abort(), [mounted]);
  const options = { signal: mounted.signal, onUnknown: () => setUncounted(true) };
  const remove = async (): Promise<void> => {
    setState("deleting");
    let from: string | undefined;
    try {
      do {
        const request: DeleteBatchRequest = {
          prefix: id,
          revision: size.revision,
          withRecords: size.owner !== undefined,
          ...(from === undefined ? {} : { from }),
        };
        const { deleted, kept, next } = await post<DeleteBatchResponse>("/keys/delete-batch", request, options);
        setDone((old) => ({ deleted: old.deleted + deleted, kept: old.kept + kept }));
        from = next;
      } while (from !== undefined && !isStopped.current);
      setState(from === undefined ? "done" : "stopped");
    } catch (reason) {
      setError(reason as RequestError);
      setState("failed");
    }
  };
  const isOver = state !== "asking" && state !== "deleting";
  return (
    <Dialog title={text().removeTitle(size.keys)} {...(state === "deleting" ? {} : { onClose })}>
      <div class="stack">
        <p class="key-in-full">{size.name.slice(0, 1_000)}</p>
        {state === "asking" && <p>{text().removeHint}</p>}
        {state === "asking" && <RecordNotice owner={size.owner} action="remove" />}
        {state === "deleting" && (
          <>
            <progress aria-label={text().remove} value={done.deleted + done.kept} max={size.keys} />
            <p role="status">{text().progress(done.deleted, size.keys)}</p>
          </>
        )}
        {error !== undefined && <Notice level="problem">{error.message}</Notice>}
        {isOver && (
          <Notice level={state === "done" ? "good" : "warning"}>
            {state === "failed" ? text().failed(count(done.deleted)) : text().done(done.deleted)}{" "}
            {isUncounted && state !== "failed" && text().uncounted} {state === "stopped" && text().stopped}{" "}
            {done.kept > 0 && text().kept(done.kept)}
          </Notice>
        )}
        {state === "asking" && <ConfirmButtons label={text().remove} onConfirm={remove} onCancel={onClose} />}
        {state === "deleting" && (
          <div class="actions">
            <button type="button" onClick={() => (isStopped.current = true)}>
              {text().stop}
            </button>
          </div>
        )}
        {isOver && (
          <div class="actions">
            <button type="button" class="primary" onClick={onClose}>
              {text().close}
            </button>
          </div>
        )}
      </div>
    </Dialog>
  );
}
