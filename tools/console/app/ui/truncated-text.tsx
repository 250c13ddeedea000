import type { JSX } from "preact";
import { Link } from "../lib/router.tsx";

/** Shows an untrusted name on one line, truncated to fit, with the full text in a tooltip. */
export function TruncatedText({ children }: { readonly children: string }): JSX.Element {
  return (
    <bdi class="word" title={children.length > 20 ? children : undefined}>
      {children}
    </bdi>
  );
}

/** A link whose text is an untrusted name. */
export function NameLink({ to, name }: { readonly to: string; readonly name: string }): JSX.Element {
  return (
    <Link to={to}>
      <TruncatedText>{name}</TruncatedText>
    </Link>
  );
}
