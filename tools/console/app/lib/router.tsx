// Client-side routing on the History API, so that URLs can be shared and the back button works.
import { signal } from "@preact/signals";
import type { ComponentChildren, JSX } from "preact";

const home = "/ui";

const here = (): string => location.pathname.slice(home.length) || "/";

/** The current percent-encoded path without the `/ui` base, such as `/services/billing`. */
export const path = signal(here());
export const query = signal(new URLSearchParams(location.search));

function update(): void {
  path.value = here();
  query.value = new URLSearchParams(location.search);
}

window.addEventListener("popstate", update);

/** Navigates to a path. `replace` replaces the current history entry instead of adding one. */
export function navigate(to: string, { replace = false } = {}): void {
  if (replace) history.replaceState(null, "", home + to);
  else history.pushState(null, "", home + to);
  update();
  if (!replace) window.scrollTo(0, 0);
}

export interface LinkProps {
  readonly to: string;
  readonly class?: string;
  readonly title?: string;
  readonly "aria-current"?: "page" | undefined;
  readonly children: ComponentChildren;
}

export function Link({ to, children, ...rest }: LinkProps): JSX.Element {
  const onClick = (event: MouseEvent): void => {
    if (event.button !== 0 || event.metaKey || event.ctrlKey || event.shiftKey || event.altKey) return;
    event.preventDefault();
    navigate(to);
  };
  return (
    <a {...rest} href={home + to} onClick={onClick}>
      {children}
    </a>
  );
}

/** Builds a path from segments, percent-encoding each one. */
export const pathTo = (...parts: readonly string[]): string => `/${parts.map(encodeURIComponent).join("/")}`;
