// Typed subscriptions to the diagnostics channels of the SDK and the recipes.

import { subscribe, unsubscribe } from "node:diagnostics_channel";
import type {
  CallDiagnostics,
  ConnectionDiagnostics,
  LeaseDiagnostics,
  WatchDiagnostics,
} from "../../sdk/for-recipes.ts";
import type {
  ConfigDiagnostics,
  JobDiagnostics,
  JobFailingDiagnostics,
  JobRunDiagnostics,
  OwnershipDiagnostics,
  RegistrationDiagnostics,
  RequestDiagnostics,
  ResolutionDiagnostics,
  ScheduleDiagnostics,
} from "../diagnostics.ts";

export interface Listeners {
  readonly call?: (message: CallDiagnostics) => void;
  readonly connection?: (message: ConnectionDiagnostics) => void;
  readonly watch?: (message: WatchDiagnostics) => void;
  readonly lease?: (message: LeaseDiagnostics) => void;
  readonly ownership?: (message: OwnershipDiagnostics) => void;
  readonly registration?: (message: RegistrationDiagnostics) => void;
  readonly resolution?: (message: ResolutionDiagnostics) => void;
  readonly request?: (message: RequestDiagnostics) => void;
  readonly config?: (message: ConfigDiagnostics) => void;
  readonly job?: (message: JobDiagnostics) => void;
  readonly "job-run"?: (message: JobRunDiagnostics) => void;
  readonly "job-failing"?: (message: JobFailingDiagnostics) => void;
  readonly schedule?: (message: ScheduleDiagnostics) => void;
}

/** Subscribes each listener to its channel. Returns a function that unsubscribes them. */
export function listen(listeners: Listeners): () => void {
  const entries = Object.entries(listeners).map(([name, onMessage]) => ({ channel: `quorate:${name}`, onMessage }));
  for (const { channel, onMessage } of entries) subscribe(channel, onMessage);
  return () => {
    for (const { channel, onMessage } of entries) unsubscribe(channel, onMessage);
  };
}
