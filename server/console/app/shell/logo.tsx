import type { JSX } from "preact";

/** The logo: three connected members. */
export function Logo(): JSX.Element {
  return (
    <svg class="logo" viewBox="0 0 32 32" width="24" height="24" aria-hidden="true">
      <path d="M16 6.5 6.5 23.5h19Z" fill="none" stroke="currentcolor" stroke-width="2.5" stroke-linejoin="round" />
      <circle cx="16" cy="6.5" r="4.5" fill="currentcolor" />
      <circle cx="6.5" cy="23.5" r="4.5" fill="currentcolor" />
      <circle cx="25.5" cy="23.5" r="4.5" fill="currentcolor" />
    </svg>
  );
}
