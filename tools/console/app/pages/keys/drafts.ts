// Unsaved edits. A draft survives navigation within the console, but not a change of user or a page reload: cluster
// data is never written to browser storage.
import type { KeyId, StoredKey, StoredValue } from "../../../shared/keys.ts";
import { onUserGone, storeChanges } from "../../lib/api.ts";

export interface Draft {
  text: string;
  /** The key as it was when editing began. The write is conditional on its mod revision. */
  base: StoredKey;
  /** The value that determines the editing format: text or hex, and the line ending style. */
  kind: StoredValue;
}

export const drafts = new Map<KeyId, Draft>();

onUserGone(() => drafts.clear());

// The same revision may hold another value now. No key has this one, so saving shows the current value first.
storeChanges.subscribe(() => {
  for (const draft of drafts.values()) draft.base = { ...draft.base, modRevision: Number.MAX_SAFE_INTEGER };
});

window.addEventListener("beforeunload", (event) => {
  if (drafts.size > 0) event.preventDefault();
});
