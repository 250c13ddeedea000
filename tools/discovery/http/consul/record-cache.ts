// Caches the encoded records of each instance across registry changes. A response lists a whole service, but a change
// usually affects one instance.
import type { Instance } from "../../instance.ts";
import type { RegistryView } from "../../registry-view.ts";
import { formatJson } from "../response.ts";
import { weightOf } from "./records.ts";

export interface Listed {
  readonly instance: Instance;
  /** Set if the instance has expired and is listed only because of self-preservation. */
  readonly preservedSince: Date | undefined;
}

/** The records that a query shows of each instance. */
export interface RecordSelection {
  /** Selections with the same key must return the same records. */
  readonly key: string;
  readonly recordsOf: (listed: Listed) => readonly object[];
}

interface Encoded extends Pick<Listed, "preservedSince"> {
  readonly weight: number;
  /** The records as elements of a JSON array. Empty if there are none. */
  readonly text: string;
}

const maxBytes = 64 * 1024 * 1024;
/** Estimated memory of a map entry, or of an empty map, apart from its text. */
const entryOverheadBytes = 256;

export class RecordCache {
  readonly #view: RegistryView;
  readonly #bySelection = new Map<string, WeakMap<Instance, Encoded>>();
  /** An upper bound, because the records of replaced instances are garbage collected without notice. */
  #bytes = 0;

  constructor(view: RegistryView) {
    this.#view = view;
  }

  /** Returns what {@link formatJson} would for the array of the records of all `instances`. */
  format(instances: readonly Listed[], { key, recordsOf }: RecordSelection, query: URLSearchParams): string {
    const isPretty = query.has("pretty");
    const lineBreak = isPretty ? "\n" : "";
    const [start, end] = [`[${lineBreak}`, `${lineBreak}]\n`];
    const known = this.#entriesOf(`${isPretty} ${key}`);
    const fresh = new Map<Instance, Encoded>();
    const textOf = (listed: Listed): string => {
      const { instance, preservedSince } = listed;
      const weight = weightOf(instance, this.#view);
      const entry = known.get(instance);
      if (entry?.weight === weight && entry.preservedSince === preservedSince) return entry.text;
      const records = recordsOf(listed);
      const text = records.length === 0 ? "" : formatJson(records, query).slice(start.length, -end.length);
      fresh.set(instance, { weight, preservedSince, text });
      return text;
    };
    const texts = instances.map(textOf).filter((text) => text !== "");
    // Nothing is kept of a query that fails, or repeating it would get a filter past its cost limit.
    for (const [instance, entry] of fresh) {
      known.set(instance, entry);
      this.#account(entry.text);
    }
    return texts.length === 0 ? formatJson([], query) : start + texts.join(`,${lineBreak}`) + end;
  }

  #entriesOf(key: string): WeakMap<Instance, Encoded> {
    const known = this.#bySelection.get(key);
    if (known !== undefined) return known;
    const entries = new WeakMap<Instance, Encoded>();
    this.#bySelection.set(key, entries);
    this.#account(key);
    return entries;
  }

  #account(text: string): void {
    // A string takes two bytes per character if it has any beyond Latin-1.
    this.#bytes += 2 * text.length + entryOverheadBytes;
    if (this.#bytes <= maxBytes) return;
    this.#bySelection.clear();
    this.#bytes = 0;
  }
}
