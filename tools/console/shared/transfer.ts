// Request and response types of the import and export API, and how the responses for the chunks of a file add up.

export type TransferFormat = "jsonl" | "yaml";

/** A chunk of an import file that contains only complete entries. */
export interface ImportRequest {
  readonly format: TransferFormat;
  readonly text: string;
  /** The line of the file at which `text` starts, for error messages. Default: 1. */
  readonly firstLine?: number;
  /** Whether to import keys that had a lease when exported. New keys are created without a lease and never expire. */
  readonly withLeased: boolean;
  /** Whether to skip the records of recipes. Default: `false`. */
  readonly isPlainOnly?: boolean;
  /** From {@link RecordVerdict}. A chunk alone may not show that its keys are records of these. */
  readonly recipes?: readonly RecipeName[];
}

export interface RecipeName {
  readonly recipe: string;
  readonly name: string;
}

export interface Obstacle {
  /** `different` means that the stored key has another value. The others are the ties of record-table.ts. */
  readonly cause: "different" | "name" | "revision" | "lease";
  readonly key: string;
}

/** What an import would do to the keys that look like the records of one recipe. */
export interface RecordTally extends RecipeName {
  readonly storedNames: readonly string[];
  readonly parts: readonly string[];
  /** The numbers of records that are stored already, and of those that are not. */
  readonly same: number;
  readonly created: number;
  readonly obstacle?: Obstacle | undefined;
}

export const maxTalliesPerRequest = 1000;

export interface RecordVerdict {
  /** The recipes that exist, of those whose keys could have been plain data. */
  readonly recipes: readonly RecipeName[];
  /** Why the import must not write anything, with one sentence and a remedy for each recipe. */
  readonly refusals: readonly string[];
}

export const recipeId = ({ recipe, name }: RecipeName): string => `${recipe}:${name}`;

/** Adds `tally` to that of its recipe in `tallies`. */
export function addTally<T extends RecordTally>(tallies: Map<string, T>, tally: T): void {
  const id = recipeId(tally);
  const earlier = tallies.get(id);
  if (earlier === undefined) return void tallies.set(id, tally);
  tallies.set(id, {
    ...earlier,
    storedNames: [...new Set([...earlier.storedNames, ...tally.storedNames])],
    parts: [...new Set([...earlier.parts, ...tally.parts])],
    same: earlier.same + tally.same,
    created: earlier.created + tally.created,
    obstacle: earlier.obstacle ?? tally.obstacle,
  });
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
  /** The number of records that were skipped because of `isPlainOnly`. They are not in `counts`. */
  readonly skippedRecords: number;
  /** The first {@link maxExamples} keys of each kind but `same`. */
  readonly examples: readonly ImportExample[];
  /** Empty unless this is a preview. */
  readonly tallies: readonly RecordTally[];
  /** Key count from the file's trailer, if this chunk contains it. */
  readonly end?: number;
}

export interface ImportPreview extends ImportResponse {
  /** The IDs of all keys of the chunk, by which the UI finds those that another chunk repeats. */
  readonly keys: readonly string[];
}

export const maxExamples = 100;

export interface ImportExample {
  readonly id: string;
  readonly name: string;
  readonly kind: ImportKind;
  /** The start of the value in the file and of the stored one, for display. Only on request. */
  readonly value?: string;
  readonly storedValue?: string;
}
