// The events that the application, the operator and the faults record. They are plain JSON, and the checker reads nothing else.

/** Milliseconds on the machine's monotonic clock, which all processes share. */
export const nowMs = (): number => Number(process.hrtime.bigint() / 1000n) / 1000;

/** The work that each instance does repeatedly. */
export const instanceActivities = ["write", "read", "call", "registration", "lock", "enqueue"] as const;
/** The work that any one instance may do. */
export const sharedActivities = ["election", "job", "schedule"] as const;
export type Activity = (typeof instanceActivities)[number] | (typeof sharedActivities)[number];

/** The cached states that report their own age with `staleForMs()`. */
export const views = ["configuration", "resolver", "observer"] as const;
export type View = (typeof views)[number];

export type Resource = "lock" | "election";

/** What an instance of the application reports. `startMs` is when the operation began. */
export type InstanceReport =
  | { readonly kind: "completed"; readonly activity: Activity; readonly startMs: number }
  | { readonly kind: "failed"; readonly activity: Activity; readonly error: string }
  /** The instance held the resource, and its signal had not aborted. */
  | { readonly kind: "held"; readonly resource: Resource; readonly token: number }
  /** The cluster accepted a write that was guarded by the resource. */
  | { readonly kind: "fenced"; readonly resource: Resource; readonly token: number; readonly revision: number }
  | { readonly kind: "written"; readonly ids: readonly string[] }
  | { readonly kind: "enqueued"; readonly id: string }
  | { readonly kind: "jobDone"; readonly id: string }
  | { readonly kind: "slot"; readonly scheduledAt: string }
  | { readonly kind: "sample"; readonly view: View; readonly version: number; readonly staleForMs: number }
  | { readonly kind: "sessionLost"; readonly error: string }
  | { readonly kind: "burst"; readonly startMs: number; readonly failures: number; readonly error: string }
  | Published
  | ForeignAccess;

/** The cluster acknowledged a change. A view that contains it has at least this version. */
interface Published {
  readonly kind: "published";
  readonly view: View;
  readonly version: number;
  readonly startMs: number;
}

/** A key outside the namespace was read or changed. */
interface ForeignAccess {
  readonly kind: "foreignAccess";
  readonly access: string;
}

/** What the test itself reports. */
export type HarnessReport =
  /** Later events belong to this fault, until the next one. */
  | {
      readonly kind: "fault";
      readonly fault: string;
      readonly target: string;
      /** The client connections that the fault affects. */
      readonly connections: number;
      /** The instance that the fault stops for longer than its session lasts. */
      readonly frozenInstance?: string;
    }
  /** From now on, all instances except `without` can work, at the latest after `delayMs`. */
  | { readonly kind: "mustRecover"; readonly without?: string; readonly delayMs?: number }
  /** The writes and the results of jobs that are in the store at the end, or when they are deleted. */
  | { readonly kind: "stored"; readonly writes: readonly string[]; readonly jobs: readonly string[] }
  | { readonly kind: "crashed"; readonly error: string }
  | Published
  | ForeignAccess;

/** `source` is the name of an instance, or `harness`. */
export type HistoryEvent = (InstanceReport | HarnessReport) & { readonly source: string; readonly atMs: number };
export type EventOf<Kind extends HistoryEvent["kind"]> = Extract<HistoryEvent, { readonly kind: Kind }>;

export interface History {
  readonly instances: readonly string[];
  /** In any order. */
  readonly events: readonly HistoryEvent[];
}

/** Returns the events of one kind, oldest first. */
export function eventsOf<Kind extends HistoryEvent["kind"]>(history: History, kind: Kind): EventOf<Kind>[] {
  return history.events.filter((event): event is EventOf<Kind> => event.kind === kind).sort((a, b) => a.atMs - b.atMs);
}

/** Collects a history while it happens. */
export class Recorder implements History {
  readonly instances: string[] = [];
  readonly events: HistoryEvent[] = [];

  record(report: HarnessReport): void {
    this.events.push({ ...report, source: "harness", atMs: nowMs() });
  }
}
