// State of the key tree: which prefixes are expanded, and the children loaded so far.
import { computed, signal } from "@preact/signals";
import type { ChildrenPage, KeyId, TreeEntry } from "../../../shared/keys.ts";
import { get, type RequestError, toRequestError } from "../../lib/api.ts";
import type { TreeRow } from "../../ui/virtual-tree.tsx";

interface Prefix {
  readonly entries: readonly TreeEntry[];
  readonly next?: string | undefined;
  readonly isLimited?: boolean | undefined;
  readonly isLoading: boolean;
  readonly error?: RequestError | undefined;
}

export type KeyRow = TreeRow &
  (
    | { readonly kind: "entry"; readonly entry: TreeEntry; readonly prefix: KeyId }
    /** Placeholder row for a page that is not loaded yet or failed to load. */
    | { readonly kind: "more"; readonly prefix: KeyId; readonly error: RequestError | undefined }
  );

/** Maximum number of children loaded per prefix. Users find the rest by search. */
const maxChildren = 50_000;

/** Includes the row type, because a key and a prefix can have the same name. */
export const rowKey = (id: KeyId, isPrefix: boolean): string => `${isPrefix ? "prefix" : "key"} ${id}`;

export class KeyTree {
  readonly #prefixes = signal<ReadonlyMap<KeyId, Prefix>>(new Map());
  readonly #open = signal<ReadonlySet<KeyId>>(new Set());

  readonly rows = computed(() => {
    const rows: KeyRow[] = [];
    const add = (id: KeyId, level: number): void => {
      const prefix = this.#prefixes.value.get(id);
      if (prefix === undefined) return;
      for (const entry of prefix.entries) {
        const isOpen = entry.isPrefix ? this.#open.value.has(entry.id) : undefined;
        const base = { kind: "entry", key: rowKey(entry.id, entry.isPrefix), level, entry, prefix: id } as const;
        rows.push(isOpen === undefined ? base : { ...base, isOpen });
        if (isOpen) add(entry.id, level + 1);
      }
      if (prefix.isLoading || prefix.error !== undefined || prefix.next !== undefined) {
        rows.push({ kind: "more", key: `more of ${id}`, level, prefix: id, error: prefix.error });
      }
    };
    add("", 1);
    return rows;
  });

  readonly root = computed(() => this.#prefixes.value.get(""));

  start(): void {
    if (this.root.value !== undefined) return;
    void this.#load("");
    // Most keyspaces are rooted at "/", so load it in parallel with the top level.
    this.open("/");
  }

  toggle(id: KeyId): void {
    const open = new Set(this.#open.value);
    if (open.delete(id)) this.#open.value = open;
    else this.open(id);
  }

  open(id: KeyId): void {
    if (this.#open.value.has(id)) return;
    this.#open.value = new Set(this.#open.value).add(id);
    if (!this.#prefixes.value.has(id)) void this.#load(id);
  }

  /** Expands every prefix on the path to `id`. */
  reveal(id: KeyId): void {
    if (id.startsWith("base64url:")) return;
    for (let end = id.indexOf("/"); end !== -1; end = id.indexOf("/", end + 1)) {
      this.open(id.slice(0, end + 1));
    }
  }

  /** Loads the next page of children. */
  loadMore(id: KeyId): void {
    const prefix = this.#prefixes.value.get(id);
    if (prefix === undefined || prefix.isLoading || this.isFull(id)) return;
    if (prefix.next !== undefined || prefix.error !== undefined) void this.#load(id, prefix.next);
  }

  isFull(id: KeyId): boolean {
    return (this.#prefixes.value.get(id)?.entries.length ?? 0) >= maxChildren;
  }

  /** Reloads the expanded prefixes and discards the collapsed ones. */
  async refresh(): Promise<void> {
    const shown = [...this.#prefixes.value].filter(([id]) => id === "" || this.#open.value.has(id));
    this.#prefixes.value = new Map(shown);
    for (const [id] of shown) await this.#load(id);
  }

  #set(id: KeyId, change: (prefix: Prefix | undefined) => Prefix): void {
    this.#prefixes.value = new Map(this.#prefixes.value).set(id, change(this.#prefixes.value.get(id)));
  }

  async #load(id: KeyId, from?: string): Promise<void> {
    const old = this.#prefixes.value.get(id);
    this.#set(id, (old) => ({ entries: [], ...old, isLoading: true, error: undefined }));
    const query = new URLSearchParams({ prefix: id, ...(from === undefined ? {} : { from }) });
    try {
      const page = await get<ChildrenPage>(`/keys/children?${query}`);
      this.#set(id, (old) => ({ ...join(old, page, from !== undefined), isLimited: page.isLimited, isLoading: false }));
      // If a prefix has one child prefix and few keys, expand that child automatically.
      const [only, second] = page.entries.filter(({ isPrefix }) => isPrefix);
      const isAlone = only !== undefined && second === undefined && page.entries.length <= 5;
      if (isAlone && old === undefined) this.open(only.id);
    } catch (reason) {
      const error = toRequestError(reason);
      this.#set(id, (old) => ({ entries: [], ...old, isLoading: false, error }));
    }
  }
}

/** Appends a page, or replaces the first page on refresh while keeping the pages loaded after it. */
function join(old: Prefix | undefined, page: ChildrenPage, isMore: boolean): Pick<Prefix, "entries" | "next"> {
  if (old === undefined) return page;
  if (isMore) return { entries: [...old.entries, ...page.entries], next: page.next };
  const last = page.entries.at(-1);
  const end = page.next === undefined ? -1 : old.entries.findIndex(({ id }) => id === last?.id);
  if (end === -1) return { entries: page.entries, next: page.next };
  return {
    entries: [...page.entries, ...old.entries.slice(end + 1)],
    next: old.entries.length > end + 1 ? old.next : page.next,
  };
}
