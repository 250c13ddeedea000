// The writes whose outcome is unknown. `post` lists them here, and `UnknownWrites` shows them.
import { signal } from "@preact/signals";

export interface UnknownWrite {
  /** Why the outcome is still unknown. `undefined` once the page has stopped finding it out. */
  readonly reason: string | undefined;
  /** Stops finding out, or removes the entry. */
  end(): void;
}

export const unknownWrites = signal<ReadonlyMap<object, UnknownWrite>>(new Map());

export function setUnknownWrite(id: object, write: UnknownWrite | undefined): void {
  const next = new Map(unknownWrites.peek());
  if (write === undefined) next.delete(id);
  else next.set(id, write);
  unknownWrites.value = next;
}
