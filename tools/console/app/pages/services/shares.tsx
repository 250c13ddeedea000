import type { JSX } from "preact";
import type { Share } from "../../../shared/services.ts";
import { texts } from "../../lib/language.ts";
import { count } from "../../lib/number.ts";
import { MoreBadge } from "../../ui/more-badge.tsx";
import { Badge } from "../../ui/page.tsx";
import { TruncatedText } from "../../ui/truncated-text.tsx";

const text = texts({
  en: { instances: (n: number) => (n === 1 ? " (1 instance)" : ` (${count(n)} instances)`) },
  zh: { instances: (n) => `（${count(n)} 个实例）` },
});

const maxShares = 4;

/** Shows versions or zones as badges, with instance counts if there is more than one value. */
export function Shares({ shares }: { readonly shares: readonly Share[] }): JSX.Element {
  return (
    <span class="shares">
      {shares.slice(0, maxShares).map(({ name, count: n }) => (
        <Badge key={name}>
          <TruncatedText>{name}</TruncatedText>
          {shares.length > 1 && text().instances(n)}
        </Badge>
      ))}
      <MoreBadge omitted={shares.length - maxShares} />
    </span>
  );
}
