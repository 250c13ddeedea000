import type { JSX } from "preact";

export interface SearchFieldProps {
  /** Used as both the placeholder and the accessible name. */
  readonly label: string;
  readonly value: string;
  onSearch(value: string): void;
}

export function SearchField({ label, value, onSearch }: SearchFieldProps): JSX.Element {
  return (
    <input
      type="search"
      class="search"
      aria-label={label}
      placeholder={label}
      value={value}
      onInput={({ currentTarget }) => onSearch(currentTarget.value)}
    />
  );
}

/** The command line pads a lease ID to 16 digits. */
const withoutPadding = (word: string): string => (/^[\da-f]{16}$/.test(word) ? word.replace(/^0+(?=.)/, "") : word);

/** Returns a case-insensitive predicate that matches strings containing every word of `search`. */
export function matcherOf(search: string): (about: string) => boolean {
  const words = search
    .toLowerCase()
    .split(/\s+/)
    .filter((word) => word !== "");
  return (about) => {
    const text = about.toLowerCase();
    return words.every((word) => text.includes(word) || text.includes(withoutPadding(word)));
  };
}
