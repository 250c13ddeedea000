// Reads a single metric from a member's /metrics endpoint, using the command's TLS settings.
import type { TlsOptions } from "../../../sdk/index.ts";
import { httpGetText } from "../../lib/system-http-get.ts";

/** Returns the value of an unlabeled metric, or undefined if the request fails or the metric is missing. */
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
    // The caller reports the missing value.
    return undefined;
  }
}
