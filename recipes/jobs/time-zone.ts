// ICU accepts more names than the IANA database has. It keeps Java's abbreviations, each for one of its several meanings:
// BST is Dhaka, not London, and IST is Kolkata, not Dublin or Jerusalem.

/** The names and links of the IANA database that have three letters. */
const ianaAbbreviations = new Set("CET EET EST GMT HST MET MST PRC ROC ROK UCT UTC WET".split(" "));

/** Throws if a name would be accepted with a meaning that the caller may not intend. Croner refuses the unknown ones. */
export function checkTimeZone(timeZone: string): void {
  // Croner would use the local time zone, on which instances may disagree.
  if (timeZone === "") throw new Error("the time zone is empty");
  const name = timeZone.toUpperCase();
  if (name.startsWith("SYSTEMV/") || (/^[A-Z]{3}$/.test(name) && !ianaAbbreviations.has(name)))
    throw new Error(`${timeZone} is not in the IANA time zone database; use a name such as Europe/London`);
}
