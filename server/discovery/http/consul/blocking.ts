// How long somebody wants to wait for a change, in Consul's words.
import { Refusal } from "../response.ts";

const unitMs: { readonly [unit: string]: number } = {
  ns: 1e-6,
  us: 1e-3,
  µs: 1e-3,
  ms: 1,
  s: 1000,
  m: 60_000,
  h: 3_600_000,
};
const duration = /^(?:\d+(?:\.\d*)?(?:ns|us|µs|ms|s|m|h))+$/;

const waitMsDefault = 300_000;
const waitMsMax = 600_000;
/** So that those who asked together do not come back together. Readers count on no more than this. */
const jitterShare = 1 / 16;

/** The index that the asker has seen; 0 where it wants an answer at once. */
export function parseIndex(text: string | null): number {
  if (text === null || text === "") return 0;
  if (!/^\d+$/.test(text)) throw new Refusal(400, "Invalid index: expected a number as in X-Consul-Index");
  return Number(text);
}

/** `chance` is from 0 to 1. */
export function parseWaitMs(text: string | null, chance: number): number {
  if (text !== null && text !== "" && text !== "0" && !duration.test(text)) {
    throw new Refusal(400, 'Invalid wait time: expected a number with its unit, such as "30s" or "5m"');
  }
  const parts = (text ?? "").matchAll(/([\d.]+)([^\d.]+)/g);
  const asked = [...parts].reduce((sum, [, count, unit]) => sum + Number(count) * unitMs[unit!]!, 0);
  return Math.min(asked === 0 ? waitMsDefault : asked, waitMsMax) * (1 + chance * jitterShare);
}
