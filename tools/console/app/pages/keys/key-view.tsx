// Detail panel of a key: value, metadata, history, edit and delete.

import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import type { DeleteRequest, KeyId, KeyRevision, StoredKey } from "../../../shared/keys.ts";
import { session } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { type Loaded, useLoaded } from "../../lib/load.ts";
import { bytes, count } from "../../lib/number.ts";
import { Link, pathTo } from "../../lib/router.tsx";
import { duration, now } from "../../lib/time.ts";
import { useMutation } from "../../lib/use-mutation.ts";
import { CopyButton } from "../../ui/copy-button.tsx";
import { ConfirmButtons, Dialog } from "../../ui/dialog.tsx";
import { ErrorNotice, Notice } from "../../ui/notice.tsx";
import { Fact, Section } from "../../ui/page.tsx";
import { toast } from "../../ui/toasts.tsx";
import { ValueView } from "../../ui/value-view.tsx";
import { ConfigProblems } from "../services/config-problems.tsx";
import { drafts } from "./drafts.ts";
import { KeyHistoryView } from "./key-history.tsx";
import { RecordNotice } from "./record-notice.tsx";
import { prefixOf, toPrefix } from "./urls.ts";
import { ValueEditor } from "./value-editor.tsx";

const text = texts({
  en: {
    size: "Size",
    version: "Version",
    changed: "Mod revision",
    created: "Create revision",
    lease: "Lease",
    left: (time: string) => `expires in ${time} unless renewed`,
    noLease: "None",
    edit: "Edit",
    copy: "Copy value",
    remove: "Delete",
    removeTitle: "Delete this key?",
    removeHint: "You can restore the key from its history until that revision is compacted.",
    removeChanged: "The key was modified after you opened this dialog. Review the new value before deleting it.",
    removed: "Deleted",
    gone: "Key not found.",
    up: "Prefix",
  },
  zh: {
    size: "大小",
    version: "版本",
    changed: "修改时的修订版本",
    created: "创建时的修订版本",
    lease: "租约",
    left: (time: string) => `若不续约，${time}后过期`,
    noLease: "无",
    edit: "编辑",
    copy: "复制值",
    remove: "删除",
    removeTitle: "删除这个键？",
    removeHint: "在该修订版本被压缩之前，可以从历史记录中恢复此键。",
    removeChanged: "该键在您打开此对话框后已被修改。请先查看新值再删除。",
    removed: "已删除",
    gone: "键不存在。",
    up: "前缀",
  },
});

const refreshMs = 3_000;

export interface KeyViewProps {
  readonly id: KeyId;
  /** Called after a key was created or deleted. */
  onTreeChanged(): void;
}

export function KeyView({ id, onTreeChanged }: KeyViewProps): JSX.Element {
  const query = new URLSearchParams({ key: id });
  const { value, error, loadedAtMs, reload } = useLoaded<StoredKey>(`/keys/key?${query}`, { isFixed: true });
  const [isEditing, setEditing] = useState(() => drafts.has(id));
  // The key as it was when the dialog opened, so that a write the user has not seen makes the delete fail.
  const [removed, setRemoved] = useState<StoredKey>();
  const lease = value?.leaseId === undefined ? "" : `&lease=${value.leaseId}`;
  const polled = useLoaded<KeyRevision>(`/keys/revision?${query}${lease}`, { intervalMs: refreshMs });
  const stored = polled.error?.code === "FORBIDDEN" ? undefined : value;
  const latest = polled.value?.revision;
  const isGone = error?.code === "NOT_FOUND";
  const shownRevision = isGone ? 0 : stored?.modRevision;
  // A poll that was sent before the last write can complete after it, which only costs one more read.
  const isOld = latest !== undefined && shownRevision !== undefined && latest !== shownRevision;
  useEffect(() => {
    // Refetch the value, which may be large, only when its revision has changed.
    if (isOld && !isEditing) reload();
  }, [latest, isOld, isEditing]);
  const failure =
    error === undefined
      ? { error: polled.error, loadedAtMs: stored === undefined ? 0 : Math.max(loadedAtMs, polled.loadedAtMs) }
      : { error, loadedAtMs };

  const done = (): void => {
    setEditing(false);
    reload();
  };
  // Fall back to the draft, because another client may have deleted the key during the edit.
  const edited = isEditing ? (stored ?? drafts.get(id)?.base) : undefined;
  const { canWrite } = session.value!;
  const prefix = prefixOf(id);
  return (
    <Section title={stored?.name.slice(0, 1_000) ?? (id.startsWith("base64url:") ? "…" : id.slice(0, 1_000))}>
      <div class="row">
        <Link to={toPrefix(prefix)}>{`${text().up}: ${prefix === "" ? "/" : prefix.slice(0, 200)}`}</Link>
      </div>
      {isGone ? <Notice level="warning">{text().gone}</Notice> : <ErrorNotice {...failure} />}
      {stored !== undefined && !isGone && <Facts stored={stored} polled={polled} />}
      {edited !== undefined ? (
        <ValueEditor stored={edited} latest={latest} onSaved={done} onCancel={done} />
      ) : (
        stored !== undefined &&
        !isGone && (
          <>
            <ValueView {...stored.value} yaml={stored.yaml} />
            {canWrite && <RecordNotice owner={stored.owner} action="view" />}
            <div class="actions">
              {canWrite && stored.owner === undefined && (
                <button type="button" onClick={() => setEditing(true)}>
                  {text().edit}
                </button>
              )}
              {stored.value.encoding === "utf-8" && <CopyButton text={stored.value.text}>{text().copy}</CopyButton>}
              {canWrite && (
                <button type="button" class="danger" onClick={() => setRemoved(stored)}>
                  {text().remove}
                </button>
              )}
            </div>
          </>
        )
      )}
      <ConfigProblems prefix="" />
      <KeyHistoryView
        id={id}
        revision={shownRevision}
        onRestored={() => {
          reload();
          onTreeChanged();
        }}
      />
      {removed !== undefined && (
        <RemoveKey
          stored={removed}
          onClose={() => setRemoved(undefined)}
          onRemoved={() => {
            setRemoved(undefined);
            onTreeChanged();
            reload();
          }}
        />
      )}
    </Section>
  );
}

function Facts({ stored, polled }: { readonly stored: StoredKey; readonly polled: Loaded<KeyRevision> }): JSX.Element {
  const { value, version, createRevision, modRevision, leaseId } = stored;
  const remainingMs = polled.value?.leaseRemainingMs;
  const leaseRemainingMs = remainingMs && Math.max(0, remainingMs - Math.max(0, now.value - polled.loadedAtMs));
  const lease = leaseId && (
    <>
      <Link to={pathTo("leases", leaseId)}>{leaseId}</Link>{" "}
      {leaseRemainingMs !== undefined && <small>{text().left(duration(leaseRemainingMs))}</small>}
    </>
  );
  return (
    <dl class="facts">
      <Fact label={text().size} value={bytes(value.bytes)} />
      <Fact label={text().changed} value={modRevision} />
      <Fact label={text().created} value={createRevision} />
      <Fact label={text().version} value={count(version)} />
      <Fact label={text().lease} value={lease ?? text().noLease} />
    </dl>
  );
}

interface RemoveKeyProps {
  readonly stored: StoredKey;
  onClose(): void;
  onRemoved(): void;
}

function RemoveKey({ stored, onClose, onRemoved }: RemoveKeyProps): JSX.Element {
  const { error, send } = useMutation();
  const isConflict = error?.code === "CONFLICT";
  const remove = async (): Promise<void> => {
    const request: DeleteRequest = {
      key: stored.id,
      revision: stored.modRevision,
      withRecords: stored.owner !== undefined,
    };
    if (!(await send("/keys/delete", request))) return;
    toast(text().removed);
    onRemoved();
  };
  return (
    <Dialog title={text().removeTitle} onClose={onClose}>
      <div class="stack">
        <p class="key-in-full">{stored.name.slice(0, 1_000)}</p>
        {stored.owner === undefined ? (
          <p>{text().removeHint}</p>
        ) : (
          <RecordNotice owner={stored.owner} action="remove" />
        )}
        {error !== undefined && <Notice level="problem">{isConflict ? text().removeChanged : error.message}</Notice>}
        <ConfirmButtons label={text().remove} disabled={isConflict} onConfirm={remove} onCancel={onClose} />
      </div>
    </Dialog>
  );
}
