// Import dialog: previews the changes, applies them and reports the result.
import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type {
  ApplyImportRequest,
  ImportKind,
  ImportRequest,
  ImportResponse,
  TransferFormat,
} from "../../../shared/transfer.ts";
import { post, RequestError } from "../../lib/api.ts";
import { readChunks } from "../../lib/file-chunks.ts";
import { texts } from "../../lib/language.ts";
import { count, percent } from "../../lib/number.ts";
import { Dialog } from "../../ui/dialog.tsx";
import { Field } from "../../ui/field.tsx";
import { Notice } from "../../ui/notice.tsx";
import { Badge, Stat, Stats } from "../../ui/page.tsx";

const text = texts({
  en: {
    title: "Import keys",
    file: "File",
    fileHint:
      "A JSON Lines or YAML file exported from the console. You can preview the changes before anything is written.",
    reading: (share: string) => `Compared: ${share}`,
    writing: (share: string) => `Written: ${share}`,
    kinds: { new: "New", different: "Changed", same: "Unchanged", leased: "Leased", newer: "Conflicts" },
    hints: {
      new: "will be created",
      different: "will be overwritten; old values stay in the history until compaction",
      same: "already up to date",
      leased: "had a lease when exported, or have one now; skipped",
      newer: "modified after the preview; skipped",
    },
    others: "Keys that are not in the file are left unchanged.",
    withLeased: "Also import leased keys (created without a lease, so they never expire)",
    examples: "Sample of changed keys",
    apply: (keys: number) => (keys === 1 ? "Write 1 key" : `Write ${count(keys)} keys`),
    nothing: "There are no keys to write.",
    noEnd: "The file has no key count trailer. Unless it was written by hand, it may be truncated.",
    missing: (keys: number, found: number) => `Key count mismatch: expected ${count(keys)}, found ${count(found)}.`,
    stop: "Stop",
    close: "Close",
    done: (written: number) => (written === 1 ? "Wrote 1 key." : `Wrote ${count(written)} keys.`),
    interrupted: (written: string) =>
      `The import did not finish. Confirmed writes: ${written}; more keys may have been written. ` +
      "Import the file again to resume; keys that were already written are skipped.",
    noText: "The file is not valid UTF-8 text.",
  },
  zh: {
    title: "导入键",
    file: "文件",
    fileHint: "支持本页导出的 JSON Lines 或 YAML 格式。在您确认将要更改的内容之前，不会写入任何数据。",
    reading: (share: string) => `已比较：${share}`,
    writing: (share: string) => `已写入：${share}`,
    kinds: { new: "新增", different: "有变更", same: "无变更", leased: "带租约", newer: "冲突" },
    hints: {
      new: "将被创建",
      different: "将被覆盖；旧值在压缩之前仍保留在历史记录中",
      same: "保持不变",
      leased: "导出时或当前绑定了租约，已跳过",
      newer: "预览之后被修改，已跳过",
    },
    others: "文件中没有的键保持不变。",
    withLeased: "同时导入带租约的键（创建时不绑定租约，因此永不过期）",
    examples: "变更的键（部分）",
    apply: (keys: number) => `写入 ${count(keys)} 个键`,
    nothing: "没有需要写入的键。",
    noEnd: "文件末尾缺少标明键数量的一行。除非是手工编写的文件，否则它可能在传输中被截断。",
    missing: (keys: number, found: number) => `文件应包含 ${count(keys)} 个键，实际为 ${count(found)} 个。`,
    stop: "停止",
    close: "关闭",
    done: (written: number) => `已写入 ${count(written)} 个键。`,
    interrupted: (written: string) =>
      `导入未完成。已确认写入 ${written} 个键，实际写入的可能更多。重新导入即可继续：已写入的键会视为相同。`,
    noText: "文件不是有效的 UTF-8 文本。",
  },
});

interface Report extends ImportResponse {
  /** Fraction of the file processed, from 0 to 1. */
  readonly progress: number;
  readonly error?: string | undefined;
}

const blank: Report = {
  revision: Number.MAX_SAFE_INTEGER,
  counts: { new: 0, different: 0, same: 0, leased: 0, newer: 0 },
  examples: [],
  progress: 0,
};
const maxExamples = 100;
const kinds = Object.keys(blank.counts) as readonly ImportKind[];

const sum = (a: Report, b: ImportResponse, progress: number): Report => ({
  revision: Math.min(a.revision, b.revision),
  counts: Object.fromEntries(kinds.map((kind) => [kind, a.counts[kind] + b.counts[kind]])) as Report["counts"],
  examples: [...a.examples, ...b.examples].slice(0, maxExamples),
  progress,
  // The trailer need not be in the last chunk, and files that were joined have several.
  ...((a.end ?? b.end) === undefined ? {} : { end: (a.end ?? 0) + (b.end ?? 0) }),
});

type Step = "choosing" | "comparing" | "reviewing" | "writing" | "finished";

/** Runs one upload at a time, and aborts it when the dialog closes. */
function useUpload() {
  const running = useRef<AbortController>(undefined);
  const abort = (): void => running.current?.abort();
  useEffect(() => abort, []);

  /** Uploads the file in chunks and sums the responses. Resolves to true if every chunk succeeded. */
  const send = async (
    given: File,
    path: string,
    options: Pick<ImportRequest, "withLeased"> | Pick<ApplyImportRequest, "withLeased" | "revision">,
    show: (report: Report) => void,
  ): Promise<boolean> => {
    abort();
    const { signal } = (running.current = new AbortController());
    const format: TransferFormat = /\.ya?ml$/i.test(given.name) ? "yaml" : "jsonl";
    let report = blank;
    let firstLine = 1;
    show(report);
    try {
      for await (const { text: part, progress } of readChunks(given, format === "yaml" ? "- " : "")) {
        const response = await post<ImportResponse>(path, { format, text: part, firstLine, ...options }, { signal });
        firstLine += part.split("\n").length - 1;
        report = sum(report, response, progress);
        show(report);
      }
      return true;
    } catch (reason) {
      const message =
        reason instanceof RequestError ? reason.message : reason instanceof TypeError ? text().noText : "";
      if (!signal.aborted) show({ ...report, error: message || String(reason) });
      return false;
    }
  };
  return { send, abort };
}

export function ImportDialog({ onClose }: { onClose(): void }): JSX.Element {
  const [file, setFile] = useState<File>();
  const [step, setStep] = useState<Step>("choosing");
  const [withLeased, setWithLeased] = useState(false);
  const [preview, setPreview] = useState(blank);
  const [done, setDone] = useState(blank);
  const [isWritten, setWritten] = useState(false);
  const { send, abort } = useUpload();

  const compare = async (given: File, isWithLeased: boolean): Promise<void> => {
    setFile(given);
    setWithLeased(isWithLeased);
    setStep("comparing");
    const isComplete = await send(given, "/keys/import-preview", { withLeased: isWithLeased }, setPreview);
    setStep((old) => (old === "comparing" ? (isComplete ? "reviewing" : "choosing") : old));
  };
  const write = async (): Promise<void> => {
    setStep("writing");
    const { revision } = preview;
    setWritten(await send(file!, "/keys/import", { withLeased, revision }, setDone));
    setStep("finished");
  };
  const changing = preview.counts.new + preview.counts.different;
  const written = done.counts.new + done.counts.different;
  const isBusy = step === "comparing" || step === "writing";
  const report = step === "writing" || step === "finished" ? done : preview;
  return (
    <Dialog title={text().title} isWide {...(step === "writing" ? {} : { onClose })}>
      <div class="stack">
        {step === "choosing" && (
          <Field label={text().file} hint={text().fileHint}>
            <input
              type="file"
              accept=".jsonl,.ndjson,.json,.yaml,.yml"
              onChange={({ currentTarget }) => {
                const given = currentTarget.files?.[0];
                if (given !== undefined) void compare(given, false);
              }}
            />
          </Field>
        )}
        {report.error !== undefined && <Notice level="problem">{report.error}</Notice>}
        {isBusy && (
          <div class="row">
            <progress aria-label={text().title} value={report.progress} max={1} />
            <span role="status">
              {(step === "writing" ? text().writing : text().reading)(percent(report.progress))}
            </span>
          </div>
        )}
        {step !== "choosing" && <Counts report={report} />}
        {step === "reviewing" && (
          <>
            <TrailerCheck report={preview} />
            <p class="quiet">{text().others}</p>
            {(preview.counts.leased > 0 || withLeased) && (
              <label class="check">
                <input
                  type="checkbox"
                  checked={withLeased}
                  onChange={({ currentTarget }) => void compare(file!, currentTarget.checked)}
                />
                {text().withLeased}
              </label>
            )}
            {preview.examples.length > 0 && <Examples report={preview} />}
          </>
        )}
        {step === "finished" && (
          <Notice level={isWritten ? "good" : "warning"}>
            {isWritten ? text().done(written) : text().interrupted(count(written))}
          </Notice>
        )}
        <div class="actions">
          {step === "reviewing" &&
            (changing > 0 ? (
              <button type="button" class="primary" onClick={() => void write()}>
                {text().apply(changing)}
              </button>
            ) : (
              <p>{text().nothing}</p>
            ))}
          {step === "writing" && (
            <button type="button" onClick={abort}>
              {text().stop}
            </button>
          )}
          {step === "finished" && (
            <button type="button" class="primary" onClick={onClose}>
              {text().close}
            </button>
          )}
        </div>
      </div>
    </Dialog>
  );
}

function Counts({ report: { counts } }: { readonly report: Report }): JSX.Element {
  return (
    <Stats>
      {kinds.map((kind) =>
        counts[kind] === 0 && (kind === "leased" || kind === "newer") ? null : (
          <Stat key={kind} label={text().kinds[kind]} value={count(counts[kind])} hint={text().hints[kind]} />
        ),
      )}
    </Stats>
  );
}

function TrailerCheck({ report: { end, counts } }: { readonly report: Report }): JSX.Element | null {
  const found = kinds.reduce((all, kind) => all + counts[kind], 0);
  if (end === undefined) return <Notice level="warning">{text().noEnd}</Notice>;
  return end === found ? null : <Notice level="warning">{text().missing(end, found)}</Notice>;
}

function Examples({ report: { examples } }: { readonly report: Report }): JSX.Element {
  return (
    <details>
      <summary>{text().examples}</summary>
      <ul class="changes">
        {examples.map(({ id, name, kind }) => (
          <li key={id}>
            <Badge level={kind === "new" ? "good" : "warning"}>{text().kinds[kind]}</Badge>
            <span class="key-name">{name.slice(0, 300)}</span>
          </li>
        ))}
      </ul>
    </details>
  );
}
