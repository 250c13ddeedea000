// Types shared by the server and the UI. This directory contains only types, so neither side imports the other's code.

export interface SessionState {
  /** True if auth is enabled and the browser has no session. */
  readonly isLoginNeeded: boolean;
  readonly user?: string;
  readonly mayWrite: boolean;
  readonly version: string;
}

export interface Failure {
  readonly error: { readonly code: string; readonly message: string; readonly details?: unknown };
}
