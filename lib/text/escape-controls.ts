// Keeps users' text from acting on a terminal, or from forging a line of a table or a log.

/** Control characters, line separators, and the characters that reverse the direction of what follows. */
const controls = /[\p{Cc}\u2028-\u202e\u2066-\u2069]/gu;
const controlsOrLayout = new RegExp(`\r\n|${controls.source}`, "gu");

/** `JSON.stringify` leaves only the characters from DEL on, so its result is still the same JSON afterwards. */
function escapeOne(character: string): string {
  const code = character.charCodeAt(0);
  return code < 0x20 ? `\\x${code.toString(16).padStart(2, "0")}` : `\\u${code.toString(16).padStart(4, "0")}`;
}

/** Escapes text that must stay on one line. */
export const escapeControls = (text: string): string => text.replace(controls, escapeOne);

/** Like {@link escapeControls}, but keeps line breaks and tabs. */
export const escapeControlsInLines = (text: string): string =>
  text.replace(controlsOrLayout, (found) => (["\n", "\r\n", "\t"].includes(found) ? found : escapeOne(found)));
