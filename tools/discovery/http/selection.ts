// Filters instances by query parameters.
import type { Instance } from "../instance.ts";

/** Whether an instance has every `tag` of the query, compared case-insensitively. */
export function hasTags({ tags }: Instance, query: URLSearchParams): boolean {
  const wanted = query.getAll("tag").filter((tag) => tag !== "");
  return wanted.every((one) => tags.some((tag) => tag.toLowerCase() === one.toLowerCase()));
}
