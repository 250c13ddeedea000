// The history of a key. This file has no imports, because the console's UI shares these types.

/** When a change was made, by whom, and why. etcd does not record this. */
export interface Attribution {
  /** ISO 8601, in UTC. */
  readonly time: string;
  /** Absent if auth was disabled, or if the server made the change itself. */
  readonly user?: string;
  /** The client's `host:port`. Absent if the server made the change itself. */
  readonly address?: string;
  readonly cause: "request" | "lease-expired" | "lease-revoked";
}

/** A value as UTF-8 text, or as base64 if it is not valid UTF-8. */
export interface StoredValue {
  readonly text: string;
  readonly encoding: "utf-8" | "base64";
  readonly bytes: number;
}

/** A put or deletion of the key. */
export type KeyVersion = { readonly attribution?: Attribution } & (
  | {
      readonly kind: "put";
      readonly revision: number;
      /** 1 for the put that created the key. */
      readonly version: number;
      readonly value: StoredValue;
      /** Hexadecimal; `undefined` for none. */
      readonly leaseId: string | undefined;
    }
  | { readonly kind: "delete"; readonly revision: number }
);

export interface KeyHistory {
  readonly key: string;
  /** Newest first, starting with the current state. */
  readonly versions: readonly KeyVersion[];
  /**
   * Why the list ends:
   * - `nothing`: it covers the key's whole history;
   * - `compacted`: earlier revisions were compacted;
   * - `more`: the limit on versions or bytes was reached;
   * - `unknown`: the key did not exist immediately before, and earlier history was not searched.
   */
  readonly before: "nothing" | "compacted" | "more" | "unknown";
}
