// The types of conformance cases. Cases are plain data, so that they can be printed, hashed and sent to any server.
// steps.ts has the builders, and runner.ts executes them.

/** A revision relative to the start of the case: `rev(0)` is the initial revision, and `rev(1)` is the first write. */
export interface RelativeRevision {
  readonly $rev: number;
}

/** Refers to a server-assigned ID by the name given with `as`. `self` is the member's ID. */
export interface ChosenId {
  readonly $id: string;
}

/** Encodes a string as Latin-1, as {@link Loose} fields do, for fields that are not typed as bytes. */
export const bytes = (text: string): Uint8Array => Uint8Array.from(Buffer.from(text, "latin1"));

/**
 * A request as written in a case. All fields are optional, bytes may be Latin-1 strings, and 64-bit integers may be
 * relative revisions or named IDs.
 */
export type Loose<T> = T extends bigint
  ? bigint | RelativeRevision | ChosenId
  : T extends Uint8Array
    ? Uint8Array | string
    : T extends readonly (infer U)[]
      ? readonly Loose<U>[]
      : T extends { readonly $case: string; readonly value: unknown }
        ? { readonly $case: T["$case"]; readonly value: Loose<T["value"]> }
        : T extends object
          ? { readonly [K in keyof T]?: Loose<T[K]> | undefined }
          : T;

/** Raw request bytes, for input that no encoder would produce. */
export interface RawRequest {
  readonly $raw: Uint8Array;
}

export type Step =
  /** A unary call. The result is its response or error. */
  | {
      readonly kind: "call";
      readonly method: string;
      readonly request: object;
      /** Saves the response's `ID` under this name. */
      readonly as?: string;
      readonly metadata?: { readonly [key: string]: string };
      /** Sends the token from this user's last login. */
      readonly user?: string;
      /** Ignores the remaining TTL, which depends on timing here. */
      readonly timeLeftAside?: true;
      /** The client deadline. DEADLINE_EXCEEDED is a valid result. */
      readonly deadlineMs?: number;
    }
  /** An HTTP request. The result is its status and body. A non-string body is sent as protobuf JSON. */
  | {
      readonly kind: "http";
      readonly method: string;
      readonly path: string;
      readonly body: string | object;
      readonly headers?: { readonly [name: string]: string };
      /** Reads only this many lines of a streaming response. */
      readonly lines?: number;
      /** Saves the response's `ID` under this name. */
      readonly as?: string;
      /**
       * Expects no response within this time. With `lines`, expects nothing more within this time after those lines have
       * arrived.
       */
      readonly silentMs?: number;
      /** The lowercase names of the response headers to compare. */
      readonly shown?: readonly string[];
    }
  /** Opens a named stream of any kind. Has no result. */
  | {
      readonly kind: "open";
      readonly stream: string;
      readonly method: string;
      readonly metadata?: { readonly [key: string]: string };
      readonly user?: string;
    }
  /** Logs in and keeps the token for the steps that name this user. */
  | { readonly kind: "login"; readonly user: string; readonly password: string }
  | { readonly kind: "send"; readonly stream: string; readonly request: object }
  /** Receives this many responses. After five seconds, the result is those received so far plus "silence". */
  | {
      readonly kind: "receive";
      readonly stream: string;
      readonly count: number;
      /** Sorts the result, because watchers on one stream are notified in no particular order. */
      readonly anyOrder?: true;
    }
  /**
   * Receives this many events. Catch-up responses are merged, and `fragment` flags dropped, because servers may batch
   * them differently.
   */
  | { readonly kind: "receive-events"; readonly stream: string; readonly events: number }
  /** Expects silence. The result lists any responses received within the time. */
  | { readonly kind: "silent"; readonly stream: string; readonly forMs: number }
  /** Half-closes the stream. The result lists the remaining responses and the final status. */
  | { readonly kind: "finish"; readonly stream: string }
  /** Half-closes the stream without waiting. Has no result. */
  | { readonly kind: "half-close"; readonly stream: string }
  /**
   * Kills and restarts the server, discarding open streams. Requires a group with a dedicated server. Has no result.
   */
  | { readonly kind: "restart" }
  /** Makes the current revision the new base, after steps with a variable number of writes. Has no result. */
  | { readonly kind: "rebase" }
  | { readonly kind: "sleep"; readonly forMs: number }
  /** Waits for a write that the server makes on its own. `offset` is as for `rev`. Has no result. */
  | { readonly kind: "until-revision"; readonly offset: number }
  /** Repeats a call until it fails, for limits without an exact threshold. The result is the error. */
  | { readonly kind: "until-error"; readonly method: string; readonly request: object; readonly timesMax: number };

export interface Case {
  /** Unique within its group. */
  readonly name: string;
  /** Marks an auth case. All users and roles are removed first. If `root` logs in, auth is disabled afterwards. */
  readonly accounts?: true;
  /** Marks a v2 case. The v2 store is emptied first, and indexes such as `Index=+2` are relative to that point. */
  readonly v2?: true;
  /** Why the case cannot run on etcd 3.5. */
  readonly notOn35?: string;
  /** An explanation of surprising behavior. */
  readonly note?: string;
  /** Steps that must succeed. Their results are not compared. */
  readonly setup?: readonly Step[];
  readonly steps: readonly Step[];
}

/** Cases that run sequentially on one server. All keys and leases are removed before each. */
export interface Group {
  readonly name: string;
  /** Server flags. A group with flags is skipped when testing an existing endpoint. */
  readonly flags?: readonly string[];
  /** The equivalent flags for etcd 3.5. */
  readonly flagsOn35?: readonly string[];
  /** Additional flags that turn off what only Quorate does. */
  readonly quorateFlags?: readonly string[];
  /** Requires a new store: at revision 1 and never compacted. */
  readonly fresh?: true;
  readonly cases: readonly Case[];
}
