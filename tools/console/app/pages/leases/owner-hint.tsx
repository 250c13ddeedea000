import type { JSX } from "preact";
import { texts } from "../../lib/language.ts";

const text = texts({
  en: { hint: "Only the user that granted a lease, or a user with the root role, can revoke it." },
  zh: { hint: "只有创建租约的用户或拥有 root 角色的用户才能撤销该租约。" },
});

/** Explains a denied revoke, which no permission on keys can fix if another user owns the lease. */
export function OwnerHint(): JSX.Element {
  return <p>{text().hint}</p>;
}
