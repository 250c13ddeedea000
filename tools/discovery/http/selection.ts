// Filters instances by query parameters.
import type { Instance } from "../instance.ts";

/** Returns the instances that have every `tag` of the query, compared case-insensitively. */
export function withTags(instances: readonly Instance[], query: URLSearchParams): readonly Instance[] {
  return query
    .getAll("tag")
    .filter((wanted) => wanted !== "")
    .map((wanted) => wanted.toLowerCase())
    .reduce((rest, wanted) => rest.filter(({ tags }) => tags.some((tag) => tag.toLowerCase() === wanted)), instances);
}
