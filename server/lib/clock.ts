// The clock interface. Server code reads the time and sets timers only through it, so that tests and the simulator can
// inject their own. The real implementation is in system-clock.ts.
import type { Clock as ClientClock } from "../../sdk/internal/clock.ts";

export type { Timer } from "../../sdk/internal/clock.ts";

export interface Clock extends ClientClock {
  /** Reports work on another thread. The clock of a test server waits for it, instead of skipping ahead to a timeout. */
  reportThreadWork?(work: Promise<unknown>): void;
}
