// The width of the running command's terminal. It is in the async context, because any printer may draw a table, and
// tests run several commands in one process.
import { AsyncLocalStorage } from "node:async_hooks";

const outputs = new AsyncLocalStorage<Partial<NodeJS.WriteStream>>();

export const withTerminal = <T>({ output }: { readonly output: NodeJS.WritableStream }, run: () => T): T =>
  outputs.run(output as Partial<NodeJS.WriteStream>, run);

/** Returns the number of columns, or `Infinity` if stdout is not a terminal or its size is unknown. */
export function terminalWidth(): number {
  const output = outputs.getStore();
  return (output?.isTTY === true && output.columns) || Number.POSITIVE_INFINITY;
}
