// Runs a benchmark program in a child process, exchanging one JSON message each way.
import { fileURLToPath } from "node:url";
import { launchNode } from "../../support/process.ts";

/**
 * @param name A file in this directory, without its extension.
 * @throws Error if the process exits without a result.
 */
export function runProgram<Result>(name: string, spec: object, nodeFlags: readonly string[] = []): Promise<Result> {
  const program = fileURLToPath(new URL(`${name}.js`, import.meta.url));
  const { child } = launchNode([...nodeFlags, program], { ipc: true, stdout: "inherit", stderr: "inherit" });
  return new Promise((resolve, reject) => {
    child.once("error", reject);
    child.once("exit", (code, signal) => reject(new Error(`${name} ended with ${signal ?? `status ${code}`}`)));
    child.once("message", (result) => resolve(result as Result));
    child.send(spec);
  });
}
