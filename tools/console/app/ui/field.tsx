import type { ComponentChildren, JSX } from "preact";

export interface FieldProps {
  readonly label: string;
  readonly hint?: string;
  /** A single form control. */
  readonly children: ComponentChildren;
}

/** A form control with a label above it. */
export function Field({ label, hint, children }: FieldProps): JSX.Element {
  return (
    // biome-ignore lint/a11y/noLabelWithoutControl: the control is the child
    <label class="field">
      <span>{label}</span>
      {children}
      {hint !== undefined && <small>{hint}</small>}
    </label>
  );
}
