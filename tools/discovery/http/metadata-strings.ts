// Converts metadata for APIs that support only string values.

import { fieldsOf } from "../../../lib/text/json-fields.ts";
import type { Instance } from "../instance.ts";

/** Fields that have dedicated representations. */
const shownElsewhere = new Set(["tags", "ports"]);

/** Returns the metadata as string pairs. Non-string values are JSON-encoded, and nulls are omitted. */
export function textsOfMetadata({ metadata }: Instance): readonly (readonly [name: string, text: string])[] {
  return Object.entries(fieldsOf(metadata))
    .filter(([name, value]) => value !== null && !shownElsewhere.has(name))
    .map(([name, value]) => [name, typeof value === "string" ? value : JSON.stringify(value)]);
}
