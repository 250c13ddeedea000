import type { JSX } from "preact";
import { texts } from "../lib/language.ts";
import { count } from "../lib/number.ts";
import { Badge } from "./page.tsx";

const text = texts({ en: (n: string) => `and ${n} more`, zh: (n) => `另有 ${n} 个` });

/** Ends a row of badges that was cut. Renders nothing if none was omitted. */
export function MoreBadge({ omitted }: { readonly omitted: number }): JSX.Element | null {
  return omitted > 0 ? <Badge>{text()(count(omitted))}</Badge> : null;
}
