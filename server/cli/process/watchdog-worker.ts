// Entry point of the watchdog after the command has died: stops the programs that the command left running.
import type { Guarded } from "./helpers.ts";
import { ProcessTree, waitUntilEmpty } from "./process-tree.ts";

for (const { id, killAfterMs, isStopping } of JSON.parse(process.argv[2]!) as readonly Guarded[]) {
  const tree = new ProcessTree(id);
  if (!isStopping) tree.signal("SIGTERM");
  tree.signal("SIGCONT");
  void waitUntilEmpty(tree, AbortSignal.timeout(killAfterMs));
}
