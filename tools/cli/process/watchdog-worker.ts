// Entry point of the watchdog after the command has died: stops the programs that the command left running.
import type { Guarded } from "./helpers.ts";
import { findTree, ProcessTree, waitUntilEmpty } from "./process-tree.ts";

for (const { id, killAfterMs, isStopping } of JSON.parse(process.argv[2]!) as readonly Guarded[]) {
  const found = "pid" in id ? id : findTree(id);
  if (found === undefined) continue;
  const tree = new ProcessTree(found);
  if (!isStopping) tree.signal("SIGTERM");
  tree.signal("SIGCONT");
  void waitUntilEmpty(tree, AbortSignal.timeout(killAfterMs));
}
