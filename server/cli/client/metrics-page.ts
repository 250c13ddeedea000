// Reads one number from a member's /metrics, over the connection settings of the other calls.
import type { TlsOptions } from "../../../sdk/index.ts";
import { httpGetText } from "../../lib/system-http-get.ts";

/** The value of a metric without labels; undefined where the member does not tell. */
export async function readMetric(
  endpoint: string,
  name: string,
  tls: TlsOptions | undefined,
): Promise<number | undefined> {
  try {
    const page = await httpGetText(endpoint, "/metrics", tls);
    const found = new RegExp(`^${name} (\\S+)$`, "m").exec(page)?.[1];
    return found === undefined ? undefined : Number(found);
  } catch {
    // Whoever asks says what it means that there is no number.
    return undefined;
  }
}
