import { waitFor } from "../../../support/wait.ts";
import type { ClusterMember } from "./cluster.ts";

/** Starts the member and expects it to exit with `reason` in the log of this run. */
export async function expectExit({ process }: ClusterMember, reason: RegExp): Promise<void> {
  process.start();
  process.expectEnd();
  await waitFor("the member exits", () => process.state === "down");
  await waitFor("the reason is logged", () => reason.test(process.logTail.split("--- life").at(-1) ?? ""));
}
