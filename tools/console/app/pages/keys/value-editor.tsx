// Value editor: edit, review the diff, and save with a compare-and-swap on the mod revision.
import type { JSX } from "preact";
import { useRef, useState } from "preact/hooks";
import type { Conflict, PutRequest, PutResponse, StoredKey } from "../../../shared/keys.ts";
import { post, type RequestError } from "../../lib/api.ts";
import { formatJson, parseJson } from "../../lib/json-tree.ts";
import { texts } from "../../lib/language.ts";
import { useMutation } from "../../lib/use-mutation.ts";
import { DiffView } from "../../ui/diff-view.tsx";
import { Notice } from "../../ui/notice.tsx";
import { toast } from "../../ui/toasts.tsx";
import { type Draft, drafts } from "./drafts.ts";
import { fromEditable, losesLineEnds, toEditable } from "./editable.ts";
import { useJsonCheck } from "./use-json-check.tsx";

const text = texts({
  en: {
    value: "New value",
    hex: "New value (hex)",
    format: "Format JSON",
    noJson: "The value is not valid JSON.",
    review: "Review changes",
    back: "Back to editor",
    cancel: "Discard",
    save: "Save",
    saved: "Saved. If a service rejects the value, it is reported below.",
    difference: "Changes",
    badHex: "Enter each byte as two hex digits, such as 0a ff.",
    newer: "The key was modified after you started editing. You can review the conflict when you save.",
    lineEnds: "This value has mixed line endings. Saving will normalize them.",
    conflict: "This key was modified while you were editing. Your draft is preserved. The changes:",
    gone: "This key was deleted while you were editing. Your draft is preserved, and saving will recreate the key.",
    theirs: "Conflicting changes",
    keepMine: "Keep my draft",
    takeTheirs: "Use current value",
    saveFailed: (why: string) => `Failed to save: ${why}. Your draft is preserved.`,
  },
  zh: {
    value: "新值",
    hex: "新值（十六进制）",
    format: "格式化 JSON",
    noJson: "内容不是有效的 JSON，无法格式化",
    review: "预览变更",
    back: "返回编辑",
    cancel: "放弃",
    save: "保存",
    saved: "已保存。如果有服务拒绝该值，将在下方显示。",
    difference: "变更内容",
    badHex: "字节以成对的十六进制数字表示，例如 0a ff。",
    newer: "该键在您开始编辑后已被修改。保存时可查看冲突。",
    lineEnds: "此值的换行符不一致。从这里保存后将统一为一种。",
    conflict: "该键在您编辑期间已被修改。您的草稿已保留。变更如下：",
    gone: "该键在您编辑期间已被删除。您的草稿已保留，保存时会重新创建该键。",
    theirs: "冲突的变更",
    keepMine: "保留我的草稿",
    takeTheirs: "使用当前值",
    saveFailed: (why: string) => `保存失败：${why}。您的草稿已保留。`,
  },
});

export interface ValueEditorProps {
  readonly stored: StoredKey;
  /** The key's last known mod revision; 0 if it was deleted. */
  readonly latest: number | undefined;
  onSaved(): void;
  onCancel(): void;
}

const newDraft = (stored: StoredKey): Draft => ({ text: toEditable(stored.value), base: stored, kind: stored.value });

const maxWrapped = 100_000;

type Step = "typing" | "reviewing";

export function ValueEditor({ stored, latest, onSaved, onCancel }: ValueEditorProps): JSX.Element {
  const { id } = stored;
  const draft = useRef<Draft>(drafts.get(id) ?? newDraft(stored));
  const field = useRef<HTMLTextAreaElement>(null);
  const [step, setStep] = useState<Step>("typing");
  const { isBusy, run } = useMutation();
  const [problem, setProblem] = useState<string>();
  const [conflict, setConflict] = useState<Conflict>();
  const { base, kind } = draft.current;

  const type = (typed: string): void => {
    draft.current = { ...draft.current, text: typed };
    drafts.set(id, draft.current);
    setProblem(undefined);
  };
  const rewrite = (typed: string): void => {
    type(typed);
    field.current!.value = typed;
  };
  const format = (): void => {
    const node = parseJson(draft.current.text);
    if (node === undefined) setProblem(text().noJson);
    else rewrite(formatJson(node));
  };
  const review = (): void => {
    if (fromEditable(draft.current.text, kind) === undefined) setProblem(text().badHex);
    else setStep("reviewing");
  };
  const save = async (signal: AbortSignal): Promise<void> => {
    setProblem(undefined);
    const value = fromEditable(draft.current.text, kind)!;
    const request: PutRequest = { key: id, value, revision: base.modRevision };
    try {
      await post<PutResponse>("/keys/put", request, { signal });
      drafts.delete(id);
      toast(text().saved);
      onSaved();
    } catch (error) {
      const { code, message, details } = error as RequestError;
      if (code === "CONFLICT") setConflict(details as Conflict);
      else if (code === "OUTCOME_UNKNOWN") setProblem(message);
      // The login dialog handles an expired session.
      else if (code !== "LOGIN_REQUIRED") setProblem(text().saveFailed(message));
    }
  };
  const resumeEditing = (next: Draft): void => {
    draft.current = next;
    drafts.set(id, next);
    setConflict(undefined);
    setStep("typing");
  };
  const cancel = (): void => {
    drafts.delete(id);
    onCancel();
  };

  if (conflict !== undefined)
    return <ConflictView conflict={conflict} draft={draft.current} onResume={resumeEditing} />;
  if (step === "reviewing") {
    const onBack = (): void => setStep("typing");
    return <Review draft={draft.current} problem={problem} isBusy={isBusy} onSave={() => run(save)} onBack={onBack} />;
  }
  const isText = kind.encoding === "utf-8";
  return (
    <div class="stack">
      {latest !== undefined && latest > base.modRevision && <Notice level="note">{text().newer}</Notice>}
      {losesLineEnds(kind) && <Notice level="warning">{text().lineEnds}</Notice>}
      <textarea
        ref={field}
        class="value-field"
        aria-label={isText ? text().value : text().hex}
        defaultValue={draft.current.text}
        onInput={({ currentTarget }) => type(currentTarget.value)}
        spellcheck={false}
        autocomplete="off"
        // Soft-wrapping a megabyte-long line takes the browser several seconds.
        wrap={draft.current.text.length > maxWrapped ? "off" : "soft"}
      />
      {problem !== undefined && <Notice level="problem">{problem}</Notice>}
      <div class="actions">
        <button type="button" class="primary" onClick={review}>
          {text().review}
        </button>
        {isText && (
          <button type="button" onClick={format}>
            {text().format}
          </button>
        )}
        <button type="button" onClick={cancel}>
          {text().cancel}
        </button>
      </div>
    </div>
  );
}

/** Shown when the key has been changed or deleted since the draft was started. */
function ConflictView({
  conflict,
  draft,
  onResume,
}: {
  conflict: Conflict;
  draft: Draft;
  onResume(next: Draft): void;
}): JSX.Element {
  const { base } = draft;
  const theirs = conflict.current === null ? "" : toEditable(conflict.current.value);
  const gone: StoredKey = { ...base, modRevision: 0, version: 0, value: { text: "", encoding: "utf-8", bytes: 0 } };
  return (
    <div class="stack">
      <Notice level="warning">{conflict.current === null ? text().gone : text().conflict}</Notice>
      {conflict.current !== null && <DiffView label={text().theirs} before={toEditable(base.value)} after={theirs} />}
      <div class="actions">
        <button type="button" class="primary" onClick={() => onResume({ ...draft, base: conflict.current ?? gone })}>
          {text().keepMine}
        </button>
        {conflict.current !== null && (
          <button type="button" onClick={() => onResume(newDraft(conflict.current!))}>
            {text().takeTheirs}
          </button>
        )}
      </div>
    </div>
  );
}

function Review(props: {
  draft: Draft;
  problem: string | undefined;
  isBusy: boolean;
  onSave(): Promise<boolean>;
  onBack(): void;
}): JSX.Element {
  const { draft, problem, isBusy, onSave, onBack } = props;
  const { base, text: typed } = draft;
  const before = toEditable(base.value);
  const isSame = base.modRevision > 0 && before === typed;
  const json = useJsonCheck(base.value.encoding === "utf-8" ? before : "", typed);
  return (
    <div class="stack">
      <DiffView label={text().difference} before={before} after={typed} />
      {json.question}
      {problem !== undefined && <Notice level="problem">{problem}</Notice>}
      <div class="actions">
        <button
          type="button"
          class="primary"
          disabled={isBusy || isSame || json.isBlocked}
          onClick={() => void onSave()}
        >
          {text().save}
        </button>
        <button type="button" disabled={isBusy} onClick={onBack}>
          {text().back}
        </button>
      </div>
    </div>
  );
}
