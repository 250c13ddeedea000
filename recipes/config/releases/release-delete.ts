// Deletes a configuration.
import type { CallOptions } from "../../../sdk/index.ts";
import type { Publisher } from "./publisher.ts";
import { listIds } from "./release-status.ts";

export function deleteConfig(publisher: Publisher, isForced: boolean, options: CallOptions): Promise<void> {
  return publisher.withStore(options, async (store) => {
    let snapshot = await store.readForDraft();
    const { latest } = snapshot;
    if (latest === 0 && snapshot.schemas.size === 0) {
      throw publisher.error("NOT_FOUND", "delete", "it has no release; check the name");
    }
    for (;;) {
      if (snapshot.instanceCount > 0 && !isForced) {
        const cause = `it is in use by ${listIds(snapshot.reports.map(({ id }) => id))}`;
        const remedy =
          "stop the instances, or use `force` (--force); they then keep their values, unless they set `required: false`";
        throw publisher.error("FAILED_PRECONDITION", "delete", `${cause}; ${remedy}`);
      }
      if (await store.deleteAll(snapshot)) return;
      // If an attempt whose response was lost has succeeded, the next one deletes nothing.
      snapshot = await store.readForDraft();
      if (snapshot.latest > latest) {
        throw publisher.error("CONFLICT", "delete", `version ${snapshot.latest} was published concurrently`);
      }
    }
  });
}
