// Matches one key against the table of records, without any request.

import { formatLeaseId } from "../../sdk/for-recipes.ts";
import { codecs } from "../config/releases/release-layout.ts";
import { lenientText } from "../ownership/contenders.ts";
import { stateMarker } from "../registry/records/state-record.ts";
import { classifyKey } from "./key-classifier.ts";
import { instanceOf, isHolder, type RecipeKind, recipeName, recipes, recordForms, type Tie } from "./record-table.ts";

/** One queue, configuration and so on. */
export interface RecipeRef {
  readonly recipe: RecipeKind;
  readonly name: string;
}

export interface RecordMatch extends RecipeRef {
  /** The name as it is in the key, which differs for the state of a queue in the `go` layout. */
  readonly storedName: string;
  readonly part: string;
  readonly needsProof: boolean;
  readonly isSelfContained: boolean;
  /** Returns why the record would lose its meaning if it were copied here. */
  tieAt(isRenamed: boolean): Tie | undefined;
}

export interface RawKey {
  readonly key: string;
  readonly value: Uint8Array;
  /** `unknown` for a key that had a lease whose ID was not kept. */
  readonly leaseId: bigint | "unknown";
}

/** The leased keys of all recipes are one group, because the same holds for each. */
const sessionRecord: RecordMatch = {
  recipe: "session",
  name: "",
  storedName: "",
  part: "key",
  needsProof: false,
  isSelfContained: true,
  tieAt: () => "lease",
};

/**
 * Returns `undefined` for plain data. The name of the result includes `namespace`, which can end anywhere in a record's key.
 */
export function matchRecord(namespace: string, { key: relative, value, leaseId }: RawKey): RecordMatch | undefined {
  const key = namespace + relative;
  if (leaseId !== 0n) return isOfSession({ key, value, leaseId }) ? sessionRecord : undefined;
  for (const { recipe, part, layout, hasContent, needsProof = false, isSelfContained = false, tieAt } of recordForms) {
    const groups = layout.exec(key)?.groups;
    if (groups === undefined || !hasContent(value)) continue;
    const storedName = groups["name"] + (groups["suffix"] ?? "");
    const name = recipeName(recipe, storedName);
    const tieOfMatch: RecordMatch["tieAt"] = (isRenamed) => tieAt?.({ name, namespace, isRenamed }, value, key);
    return { recipe, name, storedName, part, needsProof, isSelfContained, tieAt: tieOfMatch };
  }
  return undefined;
}

/** Returns whether records of these parts show that their recipe exists. */
export function isProven(recipe: RecipeKind, parts: readonly string[]): boolean {
  const standsAlone = (part: string): boolean =>
    !recordForms.some((form) => form.recipe === recipe && form.part === part && form.needsProof);
  const { proofs = [] } = recipes[recipe];
  return parts.some(standsAlone) || proofs.some((proof) => proof.every((part) => parts.includes(part)));
}

/** The lease in the last segment of a key: before a random part, or alone, as in the key of a lock. */
const leaseInKey =
  /\/(?:(?:n-|read-|write-)?(?<beforeRandom>[0-9a-f]{1,16})-[0-9a-f]{16}(?:@\d+)?|(?<alone>[0-9a-f]{1,16}))$/;

/** Whether a leased key is that of a lock, an election, a registration, a message or another recipe. */
function isOfSession({ key, value, leaseId }: RawKey): boolean {
  const isRegistry = instanceOf(value) !== undefined || lenientText.decode(value.subarray(0, 40)).includes(stateMarker);
  const isReport = key.includes("/reports/") && codecs.report.decode(value) !== undefined;
  if (isRegistry || isReport) return true;
  const { beforeRandom, alone } = leaseInKey.exec(key)?.groups ?? {};
  const named = beforeRandom ?? alone;
  const kind = classifyKey(key, leaseId === "unknown" ? BigInt(`0x${named ?? 1}`) : leaseId)?.kind;
  if (kind === undefined) return false;
  if (isHolder(value) || (kind === "queue" && value.length === 0)) return true;
  if (leaseId !== "unknown") return named === formatLeaseId(leaseId);
  // The locks of etcd's clients are empty. With any other value, the key could be a session of the application.
  return beforeRandom !== undefined || (kind === "lock" && value.length === 0);
}

/** Returns text such as `queue mails`. */
export const describeRecipe = ({ recipe, name }: RecipeRef): string =>
  recipe === "session" ? "a lock, a registration or another leased recipe" : `${recipe} ${name}`;
