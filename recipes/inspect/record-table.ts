// Which keys are the records of which recipe, and where they keep their meaning. Tools that write raw keys consult it.
//
// A record is identified by its layout and its content. If its content is the application's, or could be plain data, it
// counts only beside the records that prove its recipe; see `Recipe.proofs`.

import { parseFields } from "../../lib/text/json-fields.ts";
import { codecs } from "../config/releases/release-layout.ts";
import { shardsPrefix } from "../internal/required-keys.ts";
import { decodeKind, decodePeriod, jobKeys, slotsPrefix } from "../jobs/job-records.ts";
import { decodeRecord } from "../jobs/schedule-record.ts";
import { lenientText, parseHolder } from "../ownership/contenders.ts";
import { readEndpoint } from "../registry/records/endpoint-record.ts";
import { readPersistent } from "../registry/records/state-record.ts";

export type RecipeKind =
  | "configuration"
  | "queue"
  | "topic"
  | "job"
  | "one-time task"
  | "set of shards"
  | "persistent instance"
  | "application"
  | "session";

/** A key, a prefix or a range, including any namespace. */
export type Keys = string | { readonly prefix: string } | { readonly from: string; readonly to: string };

/** Where a record is written. */
export interface Place {
  /** The name of the recipe, including the namespace. */
  readonly name: string;
  /** That of the writer, which need not be that of the recipe's users. */
  readonly namespace: string;
  /** Whether the record had another name before. Otherwise the start of `name` may be the namespace of its users. */
  readonly isRenamed: boolean;
}

/**
 * Why a record loses its meaning in a copy: it refers to the `name` of its recipe, to a `revision` of its cluster, or to
 * the `lease` of a process. No record keeps its meaning among those of another state of its recipe.
 */
export type Tie = "name" | "revision" | "lease";

export interface RecordForm {
  readonly recipe: RecipeKind;
  /** Names the form in {@link Recipe.proofs}. */
  readonly part: string;
  /** The groups `name` and `suffix` together are the recipe's name. Keys are untrusted, so it must not backtrack much. */
  readonly layout: RegExp;
  readonly hasContent: (value: Uint8Array) => boolean;
  /** Whether the form alone could also be plain data. */
  readonly needsProof?: true;
  /** Whether it means the same whatever other records its recipe has. */
  readonly isSelfContained?: true;
  readonly tieAt?: (place: Place, value: Uint8Array, key: string) => Tie | undefined;
}

interface Recipe {
  /** The records that are not self-contained. Among them may be those of other names, and plain data. */
  readonly keysOf: (name: string) => readonly Keys[];
  /** The further names under which the state that belongs to the records of `name` can be stored. */
  readonly otherNamesOf?: (name: string) => readonly string[];
  /** Each set of parts shows that the recipe exists. So does any part that needs no proof. */
  readonly proofs?: readonly (readonly string[])[];
  /** Where to look for such parts. The first key of each range is enough. */
  readonly proofKeysOf?: (name: string) => readonly Keys[];
  /** How to change it properly. */
  readonly remedy: string;
}

const text = (value: Uint8Array): string => lenientText.decode(value);
const anything = (): boolean => true;
const isEmpty = (value: Uint8Array): boolean => value.length === 0;
/** For short values. */
const matches = (pattern: RegExp) => (value: Uint8Array) => value.length < 100 && pattern.test(text(value));
const decodes = (codec: (typeof codecs)[keyof typeof codecs]) => (value: Uint8Array) =>
  codec.decode(value) !== undefined;
/** Spares the parsing of most values where any key can be a record. */
const startsWith = (value: Uint8Array, start: string): boolean => text(value.subarray(0, start.length)) === start;

function isSchedule(value: Uint8Array): boolean {
  if (!startsWith(value, '{"slot":') && !startsWith(value, '{"pattern":')) return false;
  const { run, pattern, since } = decodeRecord(text(value));
  const { outcome, by } = parseFields(text(value));
  const hasRun = run !== undefined && outcome === run.state && typeof by === "string";
  return hasRun || (pattern !== undefined && since !== undefined);
}

export const isHolder = (value: Uint8Array): boolean =>
  startsWith(value, '{"host":') && parseHolder(text(value)) !== undefined;

export const instanceOf = (value: Uint8Array) =>
  startsWith(value, '{"Op":') ? readEndpoint(value)?.instance : undefined;

/** A secret decrypts only in the configuration that its header names; see release-secrets.ts. */
function tieOfSecrets({ name }: Place, value: Uint8Array): Tie | undefined {
  const headers = [...text(value).matchAll(/"\$jwe":"([\w-]+)\./g)].map(([, header]) => header!);
  const names = headers.map((header) => parseFields(Buffer.from(header, "base64url").toString())["absoluteName"]);
  return names.some((found) => found !== undefined && found !== name) ? "name" : undefined;
}

/** The `go` layout puts `__` before the name of a queue, and so after its namespace. */
const goMark = /(?<=^|\/)__/;
const maxNamespaceSegments = 8;

/** Returns the names under which the state of a queue can be stored. */
function stateNamesOf(name: string): readonly string[] {
  const segments = name.split("/");
  const marked = segments.slice(0, maxNamespaceSegments).map((segment, at) => segments.with(at, `__${segment}`));
  return [name, ...marked.map((each) => each.join("/"))];
}

/** Returns the name of a recipe, given the one in a key. */
export const recipeName = (recipe: RecipeKind, stored: string): string =>
  recipe === "queue" ? stored.replace(goMark, "") : stored;

const tieOfState = ({ isRenamed }: Place, _: Uint8Array, key: string): Tie | undefined =>
  isRenamed && goMark.test(key.split("//")[0]!) ? "name" : undefined;

/** The value of an ID is the key of its item, within the namespace of the queue's users. */
function tieOfId(place: Place, value: Uint8Array, key: string): Tie | undefined {
  const item = text(value);
  const owner = recipeName("queue", /^(.+?)\/(?:\/|\d{5}\/\d{16}=[^/]+$)/s.exec(item)?.[1] ?? item);
  const { name, namespace, isRenamed } = place;
  const isOwn = name.endsWith(owner) && !(isRenamed && namespace.length + owner.length < name.length);
  return isOwn ? tieOfState(place, value, key) : "name";
}

const digitRange = (name: string): Keys => ({ from: `${name}/0`, to: `${name}/:` });

function persistentKeys(name: string): readonly string[] {
  const slash = name.lastIndexOf("/");
  return [name, `${name.slice(0, slash)}/.registry/instances${name.slice(slash)}`];
}

export const recipes: { readonly [Kind in RecipeKind]: Recipe } = {
  configuration: {
    keysOf: (name) => [
      `${name}/current`,
      `${name}/known-secrets`,
      ...["releases", "history", "reports/verdicts"].map((directory) => digitRange(`${name}/${directory}`)),
    ],
    proofKeysOf: (name) => [`${name}/current`],
    remedy:
      "To take the settings of another environment, use `quorate config copy`. " +
      "To return to an earlier release, use `quorate config rollback`",
  },
  queue: {
    keysOf: (name) => [{ prefix: `${name}//` }, digitRange(name)],
    otherNamesOf: stateNamesOf,
    // Go's producers write no marker.
    proofs: [["goTail", "item"]],
    proofKeysOf: (name) => [
      { prefix: `${name}//tail/` },
      ...stateNamesOf(name).flatMap((state) => [`${state}//queue`, digitRange(state)]),
    ],
    remedy: "Add and remove items through the queue",
  },
  topic: {
    keysOf: (name) => [`${name}/published/count`, { prefix: `${name}/readers/` }, { prefix: `${name}/counts/` }],
    proofs: [["position", "count"]],
    proofKeysOf: (name) => recipes.topic.keysOf(name),
    remedy:
      "Leave out the keys of its readers, which then start where their option `from` says. " +
      "To move a reader on, use `quorate topic skip`",
  },
  job: {
    keysOf: (name) => [name, ...jobKeys(name), { prefix: slotsPrefix(name) }],
    remedy: "Use the `quorate job` commands",
  },
  "one-time task": { keysOf: () => [], remedy: "To run the task again, delete the key" },
  "set of shards": {
    keysOf: (name) => [`${shardsPrefix(name)}count`, { prefix: `${shardsPrefix(name)}ids/` }],
    remedy: "Add and remove shards through the application",
  },
  "persistent instance": { keysOf: persistentKeys, remedy: "Use `quorate service add-persistent`" },
  application: { keysOf: () => [], remedy: "Use `quorate app apply`" },
  session: { keysOf: () => [], remedy: "Its process writes it, and it ends with its lease" },
};

/** The forms of keys without a lease. The first match counts. */
export const recordForms: readonly RecordForm[] = [
  // The ID of a shard can be any text, so these come first.
  {
    recipe: "set of shards",
    part: "count",
    layout: /^(?<name>.+?)\/\/shards\/count$/s,
    hasContent: matches(/^(\d+|ids)$/),
  },
  { recipe: "set of shards", part: "id", layout: /^(?<name>.+?)\/\/shards\/ids\/./s, hasContent: isEmpty },

  { recipe: "queue", part: "marker", layout: /^(?<name>.+)\/\/queue$/s, hasContent: isEmpty, tieAt: tieOfState },
  { recipe: "queue", part: "tail", layout: /^(?<name>.+)\/\/tail\/\d{5}$/s, hasContent: matches(/^\d+$/) },
  {
    recipe: "queue",
    part: "pause",
    layout: /^(?<name>.+)\/\/claiming\/pause$/s,
    hasContent: (value) => typeof parseFields(text(value))["by"] === "string",
  },
  {
    recipe: "queue",
    part: "goTail",
    layout: /^(?=(?:.*\/)?__)(?<name>.+)\/\d{5}$/s,
    hasContent: matches(/^\d*$/),
    needsProof: true,
    tieAt: tieOfState,
  },
  {
    recipe: "queue",
    part: "id",
    layout: /^(?<name>.+)\/\/ids\/[^/]+$/s,
    hasContent: anything,
    needsProof: true,
    tieAt: tieOfId,
  },
  {
    recipe: "queue",
    part: "item",
    layout:
      /^(?<name>.+)\/(?:\d{5}\/\d{16}(?:[-=][^/]+)?|\/(?:delayed\/\d{15}(?:\/\w+)?|claimed|poison(?:\/\d{15})?|reasons)\/[^/]+)$/s,
    hasContent: anything,
    needsProof: true,
  },

  {
    recipe: "configuration",
    part: "current",
    layout: /^(?<name>.+)\/current$/s,
    hasContent: decodes(codecs.current),
    tieAt: tieOfSecrets,
  },
  {
    recipe: "configuration",
    part: "secrets",
    layout: /^(?<name>.+)\/known-secrets$/s,
    hasContent: decodes(codecs.secrets),
    tieAt: tieOfSecrets,
  },
  {
    recipe: "configuration",
    part: "release",
    layout: /^(?<name>.+)\/releases\/\d{10}$/s,
    hasContent: decodes(codecs.release),
    needsProof: true,
    tieAt: tieOfSecrets,
  },
  {
    recipe: "configuration",
    part: "history",
    layout: /^(?<name>.+)\/history\/\d{10}$/s,
    hasContent: decodes(codecs.history),
    needsProof: true,
  },
  {
    recipe: "configuration",
    part: "schema",
    layout: /^(?<name>.+)\/reports\/schemas\/[^/]+$/s,
    hasContent: decodes(codecs.requirements),
    isSelfContained: true,
  },
  {
    recipe: "configuration",
    part: "verdict",
    layout: /^(?<name>.+)\/reports\/verdicts\/\d{10}(?:$|\/)/s,
    hasContent: anything,
    needsProof: true,
  },

  { recipe: "topic", part: "published", layout: /^(?<name>.+)\/published\/count$/s, hasContent: isEmpty },
  {
    recipe: "topic",
    part: "position",
    layout: /^(?<name>.+)\/readers\/./s,
    hasContent: matches(/^\d+$/),
    needsProof: true,
    tieAt: () => "revision",
  },
  {
    recipe: "topic",
    part: "count",
    layout: /^(?<name>.+)\/counts\/./s,
    hasContent: matches(/^\d+ \d+$/),
    needsProof: true,
    tieAt: () => "revision",
  },

  {
    recipe: "job",
    part: "history",
    layout: /^(?<name>.+)\/\/job\/history$/s,
    hasContent: (value) => decodeKind(text(value)) !== undefined,
  },
  {
    recipe: "job",
    part: "order",
    layout: /^(?<name>.+)\/\/job\/control\/(?:pause|request|slots\/\d+-\d+)$/s,
    hasContent: (value) => typeof parseFields(text(value))["by"] === "string",
  },
  {
    recipe: "job",
    part: "resumed",
    layout: /^(?<name>.+)\/\/job\/control\/resumed$/s,
    hasContent: (value) => decodePeriod(text(value)) !== undefined,
  },
  {
    recipe: "application",
    part: "declaration",
    layout: /^\.quorate\/apps\/(?<name>.+)$/s,
    hasContent: (value) => parseFields(text(value))["uses"] !== undefined,
    isSelfContained: true,
  },
  {
    recipe: "persistent instance",
    part: "record",
    layout: /^(?<name>.+)\/\.registry\/instances(?<suffix>\/[^/]+)$/s,
    hasContent: (value) => readPersistent(value) !== undefined,
  },

  // These can have any key.
  {
    recipe: "persistent instance",
    part: "endpoint",
    layout: /^(?<name>.+)$/s,
    hasContent: (value) => instanceOf(value)?.isPersistent === true,
  },
  { recipe: "job", part: "schedule", layout: /^(?<name>.+)$/s, hasContent: isSchedule },
  { recipe: "one-time task", part: "marker", layout: /^(?<name>.+)$/s, hasContent: isHolder, isSelfContained: true },
];
