/**
 * Masks the parts of a URL that may be secret, for a message: the user information, the query and the fragment. It does
 * not parse the URL, because a password with a reserved character makes that fail, or moves the password to another part.
 */
export function redactUrl(url: string): string {
  const [, scheme = "", rest = ""] = /^(\w+:\/\/)?(.*)$/s.exec(url)!;
  // The "@" is either in a query, or after a password that contains "?" or "#".
  if (/[?#].*@/s.test(rest)) return `${scheme}***`;
  const masked = rest.replace(/^.*@/s, "***@").replace(/([?#]).+/s, "$1***");
  // A port that is not a number is the start of a password if a list of URLs was split at a comma within it.
  return scheme + masked.replace(/^([^:/[]*):(?!\d*(?:[/?#]|$)).*/s, "$1:***");
}
