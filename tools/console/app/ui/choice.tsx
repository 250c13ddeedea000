import type { JSX } from "preact";

export interface ChoiceProps<Value extends string> {
  readonly label: string;
  /** The title of each value, in display order. */
  readonly options: { readonly [Option in Value]?: string };
  /** `undefined` selects none. */
  readonly value: Value | undefined;
  onChange(value: Value): void;
}

/** A segmented control for selecting one of a few options. */
export function Choice<Value extends string>({ label, options, value, onChange }: ChoiceProps<Value>): JSX.Element {
  return (
    <fieldset class="choice" aria-label={label}>
      {Object.entries<string | undefined>(options).map(([option, title]) => (
        <button key={option} type="button" aria-pressed={option === value} onClick={() => onChange(option as Value)}>
          {title}
        </button>
      ))}
    </fieldset>
  );
}

export interface SelectProps<Value extends string> extends Pick<ChoiceProps<Value>, "options" | "onChange"> {
  readonly value: Value;
  readonly label?: string;
}

/** A drop-down list. */
export function Select<Value extends string>({ label, options, value, onChange }: SelectProps<Value>): JSX.Element {
  return (
    <select aria-label={label} value={value} onChange={({ currentTarget }) => onChange(currentTarget.value as Value)}>
      {Object.entries<string | undefined>(options).map(([option, title]) => (
        <option key={option} value={option}>
          {title}
        </option>
      ))}
    </select>
  );
}
