// Preloaded with `--import`. From one SIGUSR2 to the next, asynchronous writes to files hang, as the WAL's do on a stuck disk.
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";

const { write } = fs;
let hanging: (() => void)[] | undefined;

fs.write = ((...args: Parameters<typeof write>) => {
  if (hanging === undefined) write(...args);
  else hanging.push(() => write(...args));
}) as typeof write;
syncBuiltinESMExports();

process.on("SIGUSR2", () => {
  const resumed = hanging;
  hanging = resumed === undefined ? [] : undefined;
  for (const resume of resumed ?? []) resume();
});
