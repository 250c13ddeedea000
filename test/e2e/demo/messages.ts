// The IPC messages between the demo and its child processes.

export type Order =
  /** Writes a value under the lock. */
  | { readonly kind: "write"; readonly text: string }
  /** Sends the write that was prepared while the lock was held. */
  | { readonly kind: "send-prepared" }
  /** Shuts down gracefully. */
  | { readonly kind: "leave" };

export type Report =
  | { readonly kind: "registered"; readonly address: string; readonly ttlMs: number }
  | { readonly kind: "renewed" }
  | { readonly kind: "waiting" }
  | { readonly kind: "acquired"; readonly token: string }
  | { readonly kind: "wrote" }
  | { readonly kind: "refused"; readonly by: "itself" | "server"; readonly why: string }
  | { readonly kind: "leads"; readonly epoch: string }
  | { readonly kind: "left" };

export type ReportOf<K extends Report["kind"]> = Extract<Report, { readonly kind: K }>;

/**
 * The TTL of leases that are meant to expire: the minimum at default election timeouts. Tests use a longer one, because
 * a busy machine may stall.
 */
export const shortTtl = process.env["QUORATE_DEMO_TTL"] ?? "4s";
/** The TTL of a lease that must survive a failover, even on a slow machine. */
export const longTtl = "15s";
export const serviceName = "demo/greeter";
export const lockName = "demo/ledger";
export const electionName = "demo/scheduler";
