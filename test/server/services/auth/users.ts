// The callers of the permission matrix and their permissions.
import type { Keys, Need } from "./requests.ts";

export interface Principal {
  readonly name: string;
  /** Readable key ranges. */
  readonly reads: readonly Keys[];
  readonly writes: readonly Keys[];
  readonly isRoot: boolean;
  /** The error message expected when this caller is denied. */
  readonly rejection: string;
}

const denied = "etcdserver: permission denied";
const nobody = (name: string, rejection: string): Principal => ({
  name,
  rejection,
  reads: [],
  writes: [],
  isRoot: false,
});
const user = (name: string, reads: readonly Keys[], writes: readonly Keys[]): Principal => ({
  name,
  reads,
  writes,
  isRoot: false,
  rejection: denied,
});

const some: Keys = ["a", "c"];
const all: Keys = ["\0", "\0"];
/** The subtree `/b` of the v2 API. */
const tree: Keys = ["/v2/keys/b/", "/v2/keys/b0"];

export const anonymousPrincipals: readonly Principal[] = [
  nobody("stranger", "etcdserver: user name is empty"),
  nobody("liar", "etcdserver: invalid auth token"),
  nobody("deleted", "etcdserver: invalid auth token"),
];

/** Each has a role of its own name; `root` and `deputy` have the role root. */
export const users: readonly Principal[] = [
  { ...user("root", [], []), isRoot: true },
  { ...user("deputy", [], []), isRoot: true },
  user("nothing", [], []),
  user("key-reader", [["b"]], []),
  user("reader", [some], []),
  user("writer", [], [some]),
  user("both", [some], [some]),
  user(
    "patched",
    [
      ["b", "c"],
      ["a", "b"],
    ],
    [
      ["b", "b\0"],
      ["a", "b"],
      ["b\0", "c"],
    ],
  ),
  user("crossed", [["b", "\0"]], [["a", "c"]]),
  user("all-reader", [all], []),
  user("all-writer", [], [all]),
  user("all-both", [all], [all]),
  user("tree-reader", [tree], []),
  user("tree-both", [tree], [tree]),
];

/** Keys that distinguish the ranges of the matrix. */
const probes = [
  "\0",
  "/v2/keys/",
  "/v2/keys/b/",
  "/v2/keys/b",
  "/v2/keys/b/1",
  "/v2/keys/x",
  "/v2/keys/x/1",
  "a",
  "aa",
  "al",
  "b",
  "b\0",
  "b/",
  "b/1",
  "bb",
  "bl",
  "c",
  "cc",
  "d",
  "x",
  "x/1",
  "xl",
  "y",
  "z",
  "\xff",
];

function includes([from, to]: Keys, key: string): boolean {
  if (to === undefined || to === "") return key === from;
  return key >= from && (to === "\0" || key < to);
}

function covers(granted: readonly Keys[], asked: Keys): boolean {
  return [asked[0], ...probes].every((key) => !includes(asked, key) || granted.some((range) => includes(range, key)));
}

export function mayDo({ name, reads, writes, isRoot, rejection }: Principal, need: Need): boolean {
  if (need === "nothing" || isRoot) return true;
  if (rejection !== denied || need === "root") return false;
  if (need === "login") return true;
  if ("isUser" in need) return need.isUser === name;
  if ("hasRole" in need) return need.hasRole === name;
  return (
    (need.reads ?? []).every((keys) => covers(reads, keys)) && (need.writes ?? []).every((keys) => covers(writes, keys))
  );
}
