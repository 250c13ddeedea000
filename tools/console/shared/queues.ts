// The responses and requests of `/queues`. `quorate queue` prints the same rows as JSON. Times are in ISO 8601.

export type ItemState = "ready" | "delayed" | "running" | "dead";

export interface QueueRow {
  readonly name: string;
  /** Includes the delayed items that are due. */
  readonly ready: number;
  readonly delayed: number;
  /** Items that consumers are currently processing. */
  readonly claimed: number;
  /** Items that have failed permanently. */
  readonly deadLetters: number;
  readonly pause?:
    | { readonly by: string; readonly at?: string | undefined; readonly reason?: string | undefined }
    | undefined;
}

/** Response of `GET /queues/status`. */
export interface QueueStatus extends QueueRow {
  /** An emptied queue is deleted, and then looks like one that never existed. */
  readonly exists: boolean;
  /** The status shows every write up to this revision. */
  readonly revision: number;
}

/** Response of `GET /queues/item`. See `QueueEntry` of the SDK. */
export interface ItemRow {
  readonly id: string;
  readonly state: ItemState;
  readonly priority: number;
  readonly failures: number;
  readonly reason?: string | undefined;
  /** When the item entered its state, if that is known. */
  readonly since?: string | undefined;
  readonly dueAt?: string | undefined;
  readonly worker?: { readonly host: string; readonly pid: number; readonly service?: string | undefined } | undefined;
  readonly value: string;
  readonly encoding: "utf-8" | "base64";
  readonly sizeBytes: number;
  readonly revision: number;
}

/** Response of `GET /queues/items`, in which each `value` is truncated. */
export interface ItemPage {
  readonly items: readonly ItemRow[];
  /** The parameter `after` of the next page, if more items may follow. */
  readonly next?: string | undefined;
}

export type QueueAction = "retry" | "discard" | "pause" | "resume";

/** Body of `POST /queues/<action>`. */
export interface QueueRequest {
  readonly name: string;
  /** The revision that the page showed. A dead letter or a pause that was stored later is left alone. */
  readonly revision: number;
  /** The dead letter to retry or discard. Default: all. */
  readonly id?: string | undefined;
  /** Of a pause. */
  readonly reason?: string | undefined;
}

export interface QueueResponse {
  /** The number of dead letters or pauses that were changed. */
  readonly changed: number;
}
