// Request and response types of the import and export API.

export type TransferFormat = "jsonl" | "yaml";

/** A chunk of an import file that contains only complete entries. */
export interface ImportRequest {
  readonly format: TransferFormat;
  readonly text: string;
  /** The line of the file at which `text` starts, for error messages. Default: 1. */
  readonly firstLine?: number;
  /** Whether to import keys that had a lease when exported. New keys are created without a lease and never expire. */
  readonly withLeased: boolean;
}

/** Applies an import. Keys modified after `revision` are left unchanged. */
export interface ApplyImportRequest extends ImportRequest {
  readonly revision: number;
}

export type ImportKind = "new" | "different" | "same" | "leased" | "newer";

/** Result of an import or an import preview. */
export interface ImportResponse {
  /** Store revision at the time of the comparison. */
  readonly revision: number;
  readonly counts: { readonly [Kind in ImportKind]: number };
  /** A sample of the keys that differ from the store. */
  readonly examples: readonly { readonly id: string; readonly name: string; readonly kind: ImportKind }[];
  /** Key count from the file's trailer, if this chunk contains it. */
  readonly end?: number;
}
