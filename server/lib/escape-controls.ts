// The server escapes users' text as the SDK's warnings do.
export { escapeControls, escapeControlsInLines } from "../../sdk/internal/escape-controls.ts";
