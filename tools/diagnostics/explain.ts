// Implements `quorate explain`: the current and recent state of a lock, election, queue, set of shards, service or lease.

import { shellQuote } from "../../lib/text/shell-quote.ts";
import { isDenied } from "../../sdk/for-recipes.ts";
import type { Client } from "../../sdk/index.ts";
import { attributed, readAttributions } from "./attribution.ts";
import { explainElection } from "./explain/election.ts";
import type { ExplainContext, Explanation, Kind } from "./explain/explanation.ts";
import { explainLease } from "./explain/lease.ts";
import { explainLock } from "./explain/lock.ts";
import { findNear } from "./explain/names.ts";
import { explainQueue } from "./explain/queue.ts";
import { explainService } from "./explain/service.ts";
import { explainShards } from "./explain/shards.ts";
import { type Finding, finding } from "./finding.ts";

export type { Explanation, Kind, Participant } from "./explain/explanation.ts";

export interface ExplainOptions {
  readonly signal?: AbortSignal | undefined;
  /** The logged-in user, used to name a role when suggesting a permission. */
  readonly user?: string | undefined;
  /** For the kind `shards`, the ID of a shard whose owner to report. */
  readonly shard?: string | undefined;
}

type Explainer = (context: ExplainContext) => Promise<Explanation | undefined>;

const explainers: { readonly [kind in Kind]: Explainer } = {
  lock: explainLock,
  election: explainElection,
  queue: explainQueue,
  shards: explainShards,
  service: explainService,
  lease: explainLease,
};

/**
 * Explains the object with the given name. A missing object and a missing permission are reported as findings.
 *
 * @throws QuorateError if the cluster is unreachable.
 */
export async function explain(
  client: Client,
  kind: Kind,
  name: string,
  options: ExplainOptions = {},
): Promise<Explanation> {
  const { signal, user, shard } = options;
  const context: ExplainContext = { client, name, shard, signal, nowMs: Date.now() };
  const nothing = { kind, name, isThere: false, parties: [] };
  try {
    const found = await explainers[kind](context);
    if (found !== undefined) return await attribute(context, found);
    // Singletons and schedules are elections, but users also look for them as locks.
    const election = kind === "lock" ? await explainElection(context) : undefined;
    if (election?.findings.some(({ code }) => code === "election.singleton" || code === "election.schedule"))
      return await attribute(context, election);
    return { ...nothing, findings: [absence(context, kind), ...(await findNear(context, kind))] };
  } catch (error) {
    if (!isDenied(error)) throw error;
    const role = (user === undefined ? undefined : await roleOf(client, user, signal)) ?? "ROLE";
    const root = client.namespace + (kind === "service" ? client.servicePrefix : "");
    return { ...nothing, findings: [denial(`${root}${name}/`, role)] };
  }
}

/** Adds who made the change to each finding about a past participant. */
async function attribute({ client, signal }: ExplainContext, explanation: Explanation): Promise<Explanation> {
  const { findings, parties } = explanation;
  const revisions = new Set(findings.map(({ values }) => values["revision"]));
  const departures = parties.flatMap(({ key, untilRevision: revision }) =>
    revision !== undefined && revisions.has(revision) ? [{ key, revision }] : [],
  );
  const found = await readAttributions(client, departures, signal);
  return {
    ...explanation,
    findings: findings.map((one) => attributed(one, found.get(Number(one.values["revision"])))),
  };
}

function absence({ client, name }: ExplainContext, kind: Kind): Finding {
  if (kind === "service") {
    return finding("warning", "service.none", { name, prefix: `${client.namespace}${client.servicePrefix}${name}/` });
  }
  if (kind === "lease") return finding("warning", "lease.none", { lease: name });
  return finding(kind === "lock" ? "good" : "warning", `${kind}.none`, { name });
}

function denial(prefix: string, role: string): Finding {
  const command = `quorate role grant-permission ${shellQuote(role)} read ${shellQuote(prefix)} --prefix`;
  return finding("problem", "name.denied", { prefix }, command);
}

/** Returns the user's first role. Users may read their own record. */
async function roleOf(client: Client, user: string, signal: AbortSignal | undefined): Promise<string | undefined> {
  try {
    return (await client.auth.users.get(user, { signal })).roles[0];
  } catch {
    signal?.throwIfAborted();
    return undefined;
  }
}
