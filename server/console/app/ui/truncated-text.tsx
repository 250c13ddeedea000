import type { JSX } from "preact";

/** A name that anybody may have chosen: on one line, cut where there is no room, whole when it is pointed at. */
export function Word({ children }: { readonly children: string }): JSX.Element {
  return (
    <bdi class="word" title={children.length > 20 ? children : undefined}>
      {children}
    </bdi>
  );
}
