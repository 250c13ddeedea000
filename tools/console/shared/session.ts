// Types shared by the server and the UI. This directory contains only types, so neither side imports the other's code.

export interface SessionState {
  /** True if auth is enabled and the browser has no session. */
  readonly isLoginRequired: boolean;
  readonly user?: string;
  /** The prefix that all keys on the pages are relative to. */
  readonly namespace?: string | undefined;
  /** The value of --service-prefix, if it is set. */
  readonly servicePrefix?: string | undefined;
  readonly canWrite: boolean;
  readonly version: string;
}

export interface ErrorResponse {
  readonly error: { readonly code: string; readonly message: string; readonly details?: unknown };
}

/**
 * Why a write is sent:
 * - `first`: the user has asked for it.
 * - `check`: its outcome is unknown, and the page is finding it out.
 * - `again`: its outcome has stayed unknown, and the user has asked for it again.
 */
export type Attempt = "first" | "check" | "again";
