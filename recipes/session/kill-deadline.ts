// How long a program that runs under a session may take to stop.

/** A session is lost a quarter of its TTL before the lease can expire, and its programs must have ended by then. */
export const killAfterMsOf = (ttlMs: number): number => Math.ceil(ttlMs / 5);
