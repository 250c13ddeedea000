// Import dialog: previews the changes, applies them and reports the result.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { ImportRequest } from "../../../shared/transfer.ts";
import { texts } from "../../lib/language.ts";
import { count, percent } from "../../lib/number.ts";
import { Dialog } from "../../ui/dialog.tsx";
import { Field } from "../../ui/field.tsx";
import { Notice } from "../../ui/notice.tsx";
import { Badge, Stat, Stats } from "../../ui/page.tsx";
import { blank, kinds, type Report, useUpload } from "./import-upload.ts";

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
    uncounted: "A response was lost, so some keys that were written may be counted as unchanged.",
    interrupted: (written: string) =>
      `The import did not finish. Confirmed writes: ${written}; more keys may have been written. ` +
      "Import the file again to resume; keys that were already written are skipped.",
    refused: (cause: string) => `The file cannot be imported as it is: ${cause}.`,
    moreRefused: (recipes: number) => `${count(recipes)} more recipes are affected.`,
    plainOnly: "Skip the records of recipes, and import only the other keys",
    records: "Records",
    recordsHint: "belong to recipes; skipped",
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
    uncounted: "有响应丢失，部分已写入的键可能被计为未更改。",
    interrupted: (written: string) =>
      `导入未完成。已确认写入 ${written} 个键，实际写入的可能更多。重新导入即可继续：已写入的键会视为相同。`,
    refused: (cause: string) => `无法直接导入此文件：${cause}。`,
    moreRefused: (recipes: number) => `另有 ${count(recipes)} 个配方受到影响。`,
    plainOnly: "跳过配方的记录，仅导入其他键",
    records: "记录",
    recordsHint: "属于配方，已跳过",
  },
});

type Step = "choosing" | "comparing" | "reviewing" | "writing" | "finished";
type Choices = Required<Pick<ImportRequest, "withLeased" | "isPlainOnly">>;

const defaults: Choices = { withLeased: false, isPlainOnly: false };
const maxRefusals = 10;

export function ImportDialog({ onClose }: { onClose(): void }): JSX.Element {
  const [file, setFile] = useState<File>();
  const [step, setStep] = useState<Step>("choosing");
  const [choices, setChoices] = useState(defaults);
  const [preview, setPreview] = useState(blank);
  const [done, setDone] = useState(blank);
  const [isWritten, setWritten] = useState(false);
  const upload = useUpload();

  const compare = async (given: File, chosen: Choices): Promise<void> => {
    setFile(given);
    setChoices(chosen);
    setStep("comparing");
    const isComplete = await upload.preview(given, chosen, setPreview);
    setStep((old) => (old === "comparing" ? (isComplete ? "reviewing" : "choosing") : old));
  };
  const write = async (): Promise<void> => {
    setStep("writing");
    const { revision, recipes } = preview;
    setWritten(await upload.write(file!, { ...choices, recipes, revision }, setDone));
    setStep("finished");
  };
  const changing = preview.counts.new + preview.counts.different;
  const isRefused = preview.refusals.length > 0;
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
                if (given !== undefined) void compare(given, defaults);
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
            <Refusals report={preview} />
            <Options report={preview} choices={choices} onChange={(chosen) => void compare(file!, chosen)} />
            {preview.examples.length > 0 && <Examples report={preview} />}
          </>
        )}
        {step === "finished" && (
          <Notice level={isWritten ? "good" : "warning"}>
            {isWritten ? text().done(written) : text().interrupted(count(written))}{" "}
            {done.isUncounted && text().uncounted}
          </Notice>
        )}
        <div class="actions">
          {step === "reviewing" &&
            (changing > 0 ? (
              <button type="button" class="primary" disabled={isRefused} onClick={() => void write()}>
                {text().apply(changing)}
              </button>
            ) : (
              <p>{text().nothing}</p>
            ))}
          {step === "writing" && (
            <button type="button" onClick={upload.abort}>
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

function Counts({ report: { counts, skippedRecords } }: { readonly report: Report }): JSX.Element {
  return (
    <Stats>
      {kinds.map((kind) =>
        counts[kind] === 0 && (kind === "leased" || kind === "newer") ? null : (
          <Stat key={kind} label={text().kinds[kind]} value={count(counts[kind])} hint={text().hints[kind]} />
        ),
      )}
      {skippedRecords > 0 && <Stat label={text().records} value={count(skippedRecords)} hint={text().recordsHint} />}
    </Stats>
  );
}

interface OptionsProps {
  readonly report: Report;
  readonly choices: Choices;
  onChange(choices: Choices): void;
}

/** Offers only the choices that make a difference to this file. */
function Options({ report: { refusals, recipes, counts }, choices, onChange }: OptionsProps): JSX.Element {
  const checkbox = (name: keyof Choices, label: string, isRelevant: boolean): JSX.Element | false =>
    (isRelevant || choices[name]) && (
      <label class="check">
        <input
          type="checkbox"
          checked={choices[name]}
          onChange={({ currentTarget }) => onChange({ ...choices, [name]: currentTarget.checked })}
        />
        {label}
      </label>
    );
  return (
    <>
      {checkbox("isPlainOnly", text().plainOnly, refusals.length + recipes.length > 0)}
      {checkbox("withLeased", text().withLeased, counts.leased > 0)}
    </>
  );
}

function Refusals({ report: { refusals } }: { readonly report: Report }): JSX.Element {
  return (
    <>
      {refusals.slice(0, maxRefusals).map((refusal) => (
        <Notice key={refusal} level="problem">
          {text().refused(refusal)}
        </Notice>
      ))}
      {refusals.length > maxRefusals && <p>{text().moreRefused(refusals.length - maxRefusals)}</p>}
    </>
  );
}

function TrailerCheck({ report: { end, counts, skippedRecords } }: { readonly report: Report }): JSX.Element | null {
  const found = kinds.reduce((all, kind) => all + counts[kind], skippedRecords);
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
