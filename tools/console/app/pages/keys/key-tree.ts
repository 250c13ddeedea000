// State of the key tree: which prefixes are expanded, and the children loaded so far.
import { computed, signal } from "@preact/signals";
import type { ChildrenPage, KeyId, TreeEntry } from "../../../shared/keys.ts";
import { get, type RequestError, type RequestOptions, toRequestError } from "../../lib/api.ts";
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
    | { readonly kind: "entry"; readonly entry: TreeEntry; readonly prefix: KeyId; readonly isLimited: boolean }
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
      const { isLimited = false } = prefix;
      for (const entry of prefix.entries) {
        const isOpen = entry.isPrefix ? this.#open.value.has(entry.id) : undefined;
        const base = {
          kind: "entry",
          key: rowKey(entry.id, entry.isPrefix),
          level,
          entry,
          prefix: id,
          isLimited,
        } as const;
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

  /**
   * Loads the top level, or reloads the expanded prefixes. Discards the collapsed ones.
   *
   * @throws {RequestError} If the tree is not current. A prefix that the user cannot read shows that in its own row.
   */
  async refresh(request: RequestOptions): Promise<void> {
    if (this.root.value === undefined) {
      // Most keyspaces are rooted at "/", so load it in parallel with the top level.
      this.open("/");
      await this.#load("");
      const error = this.#prefixes.value.get("")?.error;
      if (error !== undefined) throw error;
      return;
    }
    const shown = [...this.#prefixes.value].filter(([id]) => id === "" || this.#open.value.has(id));
    this.#prefixes.value = new Map(shown);
    // Hidden prefixes, such as a "/" that has no row, cost no request.
    const visible = new Set(this.rows.value.flatMap((row) => (row.kind === "entry" && row.isOpen ? row.entry.id : [])));
    for (const [id, old] of shown)
      if ((id === "" || visible.has(id)) && !old.isLoading) await this.#reload(id, old, request);
  }

  /** Reads as many pages as were loaded. */
  async #reload(id: KeyId, old: Prefix, request: RequestOptions): Promise<void> {
    let fresh: Prefix = { entries: [], isLoading: false };
    try {
      do {
        fresh = join(fresh, await readPage(id, fresh.next, request));
      } while (fresh.next !== undefined && fresh.entries.length < old.entries.length);
    } catch (reason) {
      const error = toRequestError(reason);
      if (error.code !== "FORBIDDEN") throw error;
      fresh = { entries: [], isLoading: false, error };
    }
    // The user may have loaded a further page in the meantime.
    if (this.#prefixes.value.get(id) === old) this.#set(id, () => fresh);
  }

  #set(id: KeyId, change: (prefix: Prefix | undefined) => Prefix): void {
    this.#prefixes.value = new Map(this.#prefixes.value).set(id, change(this.#prefixes.value.get(id)));
  }

  async #load(id: KeyId, from?: string): Promise<void> {
    const old = this.#prefixes.value.get(id);
    this.#set(id, (old) => ({ entries: [], ...old, isLoading: true, error: undefined }));
    try {
      const page = await readPage(id, from);
      this.#set(id, (old) => join(from === undefined ? undefined : old, page));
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

const readPage = (prefix: KeyId, from: string | undefined, request?: RequestOptions): Promise<ChildrenPage> =>
  get(`/keys/children?${new URLSearchParams({ prefix, ...(from === undefined ? {} : { from }) })}`, request);

const join = (old: Prefix | undefined, { entries, next, isLimited }: ChildrenPage): Prefix => ({
  entries: [...(old?.entries ?? []), ...entries],
  next,
  isLimited,
  isLoading: false,
});
