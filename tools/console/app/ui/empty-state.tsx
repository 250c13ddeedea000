import type { ComponentChildren, JSX } from "preact";
import { Command } from "./command.tsx";

export interface EmptyStateProps {
  readonly title: string;
  /** Explains why the list is empty and how to add an entry. */
  readonly hint?: string;
  /** A suggested shell command. */
  readonly command?: string;
  readonly children?: ComponentChildren;
}

/** Placeholder for an empty list. */
export function EmptyState({ title, hint, command, children }: EmptyStateProps): JSX.Element {
  return (
    <div class="empty">
      <h2>{title}</h2>
      {hint !== undefined && <p>{hint}</p>}
      {command !== undefined && <Command>{command}</Command>}
      {children}
    </div>
  );
}
