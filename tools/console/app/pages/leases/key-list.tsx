import type { JSX } from "preact";
import type { LeaseView } from "../../../shared/leases.ts";
import { texts } from "../../lib/language.ts";
import { count } from "../../lib/number.ts";
import { KeyUse } from "./key-use.tsx";

const text = texts({
  en: { keys: "Keys", more: (some: string) => `and ${some} more` },
  zh: { keys: "键", more: (some) => `另有 ${some} 个` },
});

/** Lists the full names of the attached keys that the server returned. */
export function KeyList({ lease: { keys, keyCount = 0 } }: { readonly lease: LeaseView }): JSX.Element | null {
  if (keys.length === 0) return null;
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: the list must be scrollable by keyboard
    <section class="key-list" aria-label={text().keys} tabIndex={0}>
      <ul>
        {keys.map((leased) => (
          <li key={leased.key}>
            <code>
              <bdi>{leased.key}</bdi>
            </code>
            {leased.use !== "key" && <KeyUse leased={leased} />}
          </li>
        ))}
      </ul>
      {keyCount > keys.length && <small>{text().more(count(keyCount - keys.length))}</small>}
    </section>
  );
}
