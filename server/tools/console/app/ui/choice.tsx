import type { JSX } from "preact";

export interface ChoiceProps<Value extends string> {
  readonly label: string;
  readonly options: readonly { readonly value: Value; readonly title: string }[];
  /** `undefined` selects none. */
  readonly value: Value | undefined;
  onChange(value: Value): void;
}

/** A segmented control for selecting one of a few options. */
export function Choice<Value extends string>({ label, options, value, onChange }: ChoiceProps<Value>): JSX.Element {
  return (
    <fieldset class="choice" aria-label={label}>
      {options.map((option) => (
        <button
          key={option.value}
          type="button"
          aria-pressed={option.value === value}
          onClick={() => onChange(option.value)}
        >
          {option.title}
        </button>
      ))}
    </fieldset>
  );
}

export interface SelectProps<Value extends string> extends Pick<ChoiceProps<Value>, "onChange"> {
  readonly value: Value;
  /** The title of each value. */
  readonly options: { readonly [Option in Value]: string };
  readonly label?: string;
}

/** A drop-down list. */
export function Select<Value extends string>({ label, options, value, onChange }: SelectProps<Value>): JSX.Element {
  return (
    <select aria-label={label} value={value} onChange={({ currentTarget }) => onChange(currentTarget.value as Value)}>
      {Object.entries<string>(options).map(([option, title]) => (
        <option key={option} value={option}>
          {title}
        </option>
      ))}
    </select>
  );
}
