// Sends an import file in chunks, and adds up the responses. The server keeps nothing between chunks, so whatever concerns
// the whole file is collected here.
import { useEffect, useRef } from "preact/hooks";
import {
  type ApplyImportRequest,
  addTally,
  type ImportKind,
  type ImportPreview,
  type ImportRequest,
  type ImportResponse,
  maxExamples,
  maxTalliesPerRequest,
  type RecordTally,
  type RecordVerdict,
  type TransferFormat,
} from "../../../shared/transfer.ts";
import { post, postQuery } from "../../lib/api.ts";
import { readChunks } from "../../lib/file-chunks.ts";
import { texts } from "../../lib/language.ts";

const text = texts({
  en: {
    noText: "The file is not valid UTF-8 text.",
    twice: (key: string) => `The key "${key}" appears twice. Remove one of the two.`,
  },
  zh: {
    noText: "文件不是有效的 UTF-8 文本。",
    twice: (key: string) => `键“${key}”出现了两次，请删除其中一个。`,
  },
});

export interface Report extends Omit<ImportResponse, "tallies">, RecordVerdict {
  /** Fraction of the file processed, from 0 to 1. */
  readonly progress: number;
  readonly error?: string | undefined;
  /** A response was lost, so keys that were written count as unchanged. */
  readonly isUncounted?: boolean;
}

export const blank: Report = {
  revision: Number.MAX_SAFE_INTEGER,
  counts: { new: 0, different: 0, same: 0, leased: 0, newer: 0 },
  skippedRecords: 0,
  examples: [],
  recipes: [],
  refusals: [],
  progress: 0,
};
export const kinds = Object.keys(blank.counts) as readonly ImportKind[];

const sum = (a: Report, b: ImportResponse, progress: number): Report => ({
  ...a,
  revision: Math.min(a.revision, b.revision),
  counts: Object.fromEntries(kinds.map((kind) => [kind, a.counts[kind] + b.counts[kind]])) as Report["counts"],
  skippedRecords: a.skippedRecords + b.skippedRecords,
  examples: [...a.examples, ...b.examples].slice(0, maxExamples),
  progress,
  // The trailer need not be in the last chunk, and files that were joined have several.
  ...((a.end ?? b.end) === undefined ? {} : { end: (a.end ?? 0) + (b.end ?? 0) }),
});

type Options<Request> = Omit<Request, "format" | "text" | "firstLine">;
type Show = (report: Report) => void;

interface Upload {
  readonly file: File;
  readonly signal: AbortSignal;
  readonly show: Show;
}

async function sendChunks<Response extends ImportResponse>(
  { file, signal, show }: Upload,
  step: "preview" | "write",
  options: Options<ImportRequest>,
  onResponse?: (response: Response) => void,
): Promise<Report> {
  const format: TransferFormat = /\.ya?ml$/i.test(file.name) ? "yaml" : "jsonl";
  let report = blank;
  let firstLine = 1;
  const onUnknown = (): void => void (report = { ...report, isUncounted: true });
  show(report);
  for await (const { text: part, progress } of readChunks(file, format === "yaml" ? "- " : "")) {
    const request = { format, text: part, firstLine, ...options };
    const response = await (step === "preview"
      ? postQuery<Response>("/keys/import-preview", request, { signal })
      : post<Response>("/keys/import", request, { signal, onUnknown }));
    onResponse?.(response);
    firstLine += part.split("\n").length - 1;
    report = sum(report, response, progress);
    show(report);
  }
  return report;
}

async function previewFile(upload: Upload, options: Options<ImportRequest>): Promise<void> {
  const keys = new Set<string>();
  const tallies = new Map<string, RecordTally>();
  const report = await sendChunks<ImportPreview>(upload, "preview", options, (response) => {
    for (const key of response.keys) {
      if (keys.has(key)) throw new Error(text().twice(key.slice(0, 200)));
      keys.add(key);
    }
    for (const tally of response.tallies) addTally(tallies, tally);
  });
  const { isPlainOnly = false } = options;
  const { recipes, refusals } = await judge([...tallies.values()], isPlainOnly, upload.signal);
  if (!isPlainOnly) return upload.show({ ...report, recipes, refusals });
  // Only now is it known which further keys are records.
  if (recipes.length > 0) upload.show({ ...(await sendChunks(upload, "preview", { ...options, recipes })), recipes });
}

async function judge(
  tallies: readonly RecordTally[],
  isPlainOnly: boolean,
  signal: AbortSignal,
): Promise<RecordVerdict> {
  const verdicts: RecordVerdict[] = [];
  for (let at = 0; at < tallies.length; at += maxTalliesPerRequest) {
    const request = { tallies: tallies.slice(at, at + maxTalliesPerRequest), isPlainOnly };
    verdicts.push(await postQuery<RecordVerdict>("/keys/import-records", request, { signal }));
  }
  return {
    recipes: verdicts.flatMap(({ recipes }) => recipes),
    refusals: verdicts.flatMap(({ refusals }) => refusals),
  };
}

export interface Uploader {
  /** These resolve to true if every request succeeded. */
  preview(file: File, options: Options<ImportRequest>, show: Show): Promise<boolean>;
  write(file: File, options: Options<ApplyImportRequest>, show: Show): Promise<boolean>;
  abort(): void;
}

/** Runs one upload at a time, and aborts it when the dialog closes. */
export function useUpload(): Uploader {
  const running = useRef<AbortController>(undefined);
  const abort = (): void => running.current?.abort();
  useEffect(() => abort, []);

  async function run(file: File, show: Show, send: (upload: Upload) => Promise<unknown>): Promise<boolean> {
    abort();
    const { signal } = (running.current = new AbortController());
    let last = blank;
    try {
      await send({ file, signal, show: (report) => show((last = report)) });
      return true;
    } catch (reason) {
      const error = reason instanceof TypeError ? text().noText : (reason as Error).message || String(reason);
      if (!signal.aborted) show({ ...last, error });
      return false;
    }
  }

  return {
    preview: (file, options, show) => run(file, show, (upload) => previewFile(upload, options)),
    write: (file, options, show) => run(file, show, (upload) => sendChunks(upload, "write", options)),
    abort,
  };
}
