import type { JSX } from "preact";

/** Shows an untrusted name on one line, truncated to fit, with the full text in a tooltip. */
export function TruncatedText({ children }: { readonly children: string }): JSX.Element {
  return (
    <bdi class="word" title={children.length > 20 ? children : undefined}>
      {children}
    </bdi>
  );
}
