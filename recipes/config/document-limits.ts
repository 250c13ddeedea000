// The limits of every reader of configuration documents.

/** How deep objects and arrays may be nested in a configuration, and in any YAML document. */
export const maxDocumentDepth = 100;
export const depthProblem = `it is nested more than ${maxDocumentDepth} levels deep`;
/** The largest value that a cluster accepts by default fits. Parsing takes seconds at this size. */
export const maxYamlBytes = 2 * 1024 * 1024;

/**
 * How many settings one source may have. Sections and the items of lists count too, and so does each level of the name of
 * a key or variable. That is more than a release can hold.
 */
export const maxSettings = 250_000;
export const settingsProblem = `it has more than ${maxSettings} settings, counting each section, list item and level of a name`;

/** The limits of expansion in a `.env` file: the references in the file, and the length of a value that has one. */
export const maxReferences = 1000;
export const maxExpandedLength = 64 * 1024;

/** Returns the number of values inside a JSON object or array, without parsing it. Any other text has none. */
export function countJsonValues(text: string): number {
  if (!/^\s*[[{]/.test(text)) return 0;
  let [count, previous, isInString] = [0, "", false];
  for (let at = 0; at < text.length && count <= maxSettings; at++) {
    const char = text[at]!;
    if (isInString) {
      if (char === "\\") at++;
      isInString = char !== '"';
    } else if (char > " ") {
      if (previous === "," || (previous === "[" && char !== "]") || (previous === "{" && char !== "}")) count++;
      previous = char;
      isInString = char === '"';
    }
  }
  return count;
}
