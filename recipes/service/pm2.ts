// PM2 sends SIGKILL 1.6 s after its stop signal by default, which is less than our default drain delay. It passes an
// application's settings to it as environment variables.

const defaultKillTimeoutMs = 1600;

/** Returns the time from PM2's stop signal to its SIGKILL; `undefined` if PM2 did not start this process. */
export function pm2KillTimeoutMs({ env } = process): number | undefined {
  if (env["pm_id"] === undefined) return undefined;
  return Number(env["kill_timeout"]) || Number(env["PM2_KILL_TIMEOUT"]) || defaultKillTimeoutMs;
}

/** Whether PM2 sends the IPC message `shutdown` instead of a signal. */
export const pm2SendsMessage = ({ env } = process): boolean =>
  env["pm_id"] !== undefined && env["shutdown_with_message"] === "true";

/** Limits the duration of one step of a shutdown to a quarter of the time that PM2 allows. */
export const withinPm2Limit = (ms: number): number =>
  Math.min(ms, Math.floor((pm2KillTimeoutMs() ?? Number.POSITIVE_INFINITY) / 4));
