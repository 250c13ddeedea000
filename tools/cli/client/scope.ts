// How each command relates to namespaces and contexts. A command that is not listed manages the cluster: it has no keys to
// which a namespace could apply.

/** Commands that act inside the namespace. Their clients apply it to every call. */
const namespaced =
  /^(get|put|del|txn|watch|lease|export|import|undo|run|lock|elect|job|queue|topic|make-mirror|check|top|history|explain|service|config|console|registry|app)\b/;
/** Commands that act on the keys of all namespaces, or take absolute keys. They fail if a namespace is set. */
const absolute = /^(compaction|snapshot save|quota|role (grant|revoke)-permission)\b/;
/** Commands that only report on the whole cluster. They accept a namespace, and say that it does not limit them. */
const overview =
  /^(doctor|endpoint|downgrade validate|auth status|(user|role) get|(alarm|cert|lease|member|quota|rate-limit|role|token|user) list)\b/;
/** Commands that use neither a context nor a namespace, because they work on local files. */
const local =
  /^(context|cert(?! list)|completion|options|version|hashkv|snapshot (status|restore|list)|token generate|config keygen)\b/;

export type Scope = "namespaced" | "absolute" | "overview" | "cluster" | "local";

/** @param command A command's words, optionally followed by arguments. */
export function scopeOf(command: string): Scope {
  if (local.test(command)) return "local";
  if (overview.test(command)) return "overview";
  if (absolute.test(command)) return "absolute";
  return namespaced.test(command) ? "namespaced" : "cluster";
}

/** Commands that overwrite and delete nothing. All others show the context, so that a new command does so by default. */
const harmless =
  /^(get|watch|export|run|lock|elect|top|history|explain|doctor|endpoint|console|registry|snapshot save|lease (grant|timetolive|keep-alive)|service register|config (render|exec))\b| (list|get|show|status|diff|history|export)$/;

export const isDestructive = (command: string): boolean => !harmless.test(command);
