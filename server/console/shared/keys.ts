// What the page of keys asks for and gets.

/** A key as the page knows it: its text; for one that is no UTF-8, `base64url:` and its bytes. */
export type KeyId = string;

/** A key as it is shown: in one line, with signs that nobody sees, and bytes that are no text, written out. */
export interface NamedKey {
  readonly id: KeyId;
  readonly name: string;
}

/** One thing in a folder: a key, or another folder, whose id ends with a slash. */
export interface FolderEntry extends NamedKey {
  readonly isFolder: boolean;
}

export interface FolderPage {
  readonly entries: readonly FolderEntry[];
  /** Where the next page begins; absent at the end. */
  readonly next?: string;
  /** Not all keys may be read: these are the places that may. */
  readonly isLimited?: boolean;
}

export interface KeyPage {
  readonly keys: readonly NamedKey[];
  readonly next?: string;
}

/** One line of a search. */
export interface SearchNews {
  readonly found: readonly NamedKey[];
  /** Keys that were looked at, of `total`. */
  readonly searched: number;
  readonly total: number;
  /** In the last line: whether everything was looked at, or there was too much to show. */
  readonly end?: "all" | "full";
}

/** A value as text, or in base64 where it is none. */
export interface ValueText {
  readonly text: string;
  readonly encoding: "utf-8" | "base64";
  readonly bytes: number;
}

export interface StoredKey extends NamedKey {
  readonly value: ValueText;
  readonly createRevision: number;
  readonly modRevision: number;
  /** Times it was written since it was made. */
  readonly version: number;
  /** Hexadecimal; absent for none. */
  readonly leaseId?: string;
  /** Until the lease ends, if nobody keeps it alive. */
  readonly leaseLeftMs?: number;
  /** What the value says, where it is YAML, as JSON. */
  readonly yaml?: string;
}

/** Writes a key, if nobody has since `revision`; with 0, if there is none. */
export interface PutOrder {
  /** Its id, or, for a new one, `name` as somebody has typed it. */
  readonly key?: KeyId;
  readonly name?: string;
  readonly value: Pick<ValueText, "text" | "encoding">;
  readonly revision: number;
}

export interface PutWireResponse extends NamedKey {
  readonly revision: number;
}

/** Details of the error `CHANGED`: how the key is now; `null` for gone. */
export interface Collision {
  readonly current: StoredKey | null;
}

export interface DeleteOrder {
  readonly key: KeyId;
  readonly revision: number;
}

export interface FolderSize extends NamedKey {
  readonly keys: number;
  readonly revision: number;
}

/** Deletes some of a folder's keys: those that nobody has written since `revision`, from `from` on. */
export interface DeleteSomeOrder {
  readonly folder: KeyId;
  readonly revision: number;
  readonly from?: string;
}

export interface DeleteSomeAnswer {
  readonly deleted: number;
  /** Keys that were written meanwhile, and stay. */
  readonly kept: number;
  readonly next?: string;
}

/** One line of what happens to keys. */
export interface ChangeNews {
  readonly changes: readonly KeyChange[];
  /** More happened than is told. */
  readonly left: number;
  /** Whether a member watches now. What happens while none does comes afterwards. */
  readonly isLive: boolean;
}

export interface KeyChange extends NamedKey {
  readonly kind: "create" | "update" | "delete";
  readonly revision: number;
  /** The start of the value. */
  readonly value?: string;
  readonly bytes?: number;
}

/** One thing that happened to a key. */
export type KeyVersion =
  | {
      readonly kind: "put";
      readonly revision: number;
      /** 1 for the put that created the key. */
      readonly version: number;
      readonly value: ValueText;
      readonly leaseId: string | undefined;
    }
  | { readonly kind: "delete"; readonly revision: number };

export interface KeyHistory {
  /** Newest first. */
  readonly versions: readonly KeyVersion[];
  /** What lies before the last of them. */
  readonly before: "nothing" | "compacted" | "more" | "unknown";
}

/** Where a key stands, without its value; 0: there is none. */
export interface KeyRevision {
  readonly revision: number;
}
