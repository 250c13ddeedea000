// Explains a service: which instances get no traffic and why, and which recently deregistered or expired. `service show`
// lists the instances.

import { shellQuotePositional } from "../../../lib/text/shell-quote.ts";
import {
  inspectLeasedInstances,
  instancePrefix,
  isInstanceOf,
  type LeasedInstance,
  readEndpoint,
} from "../../../recipes/for-tools.ts";
import { formatLeaseId } from "../../../sdk/for-recipes.ts";
import { checkServiceConfig } from "../config-reports.ts";
import { type Finding, finding } from "../finding.ts";
import { type ExplainContext, type Explanation, maxListed, type Participant, readPast } from "./explanation.ts";
import { xdsFindings } from "./xds.ts";

const waitMs = 10_000;
const maxListedInstances = 20;

/** Returns `undefined` if the service has had no instances recently. */
export async function explainService(context: ExplainContext): Promise<Explanation | undefined> {
  const { client, name, signal } = context;
  const prefix = instancePrefix(client, name);
  const instances = await inspectLeasedInstances(client, name, { signal, timeout: waitMs });
  const { departures, remarks } = await readPast(context, prefix);
  const gone = departures.flatMap(({ key, revision, last }) => {
    const record = last === undefined ? undefined : readEndpoint(last.value);
    if (last === undefined || record === undefined || !isInstanceOf(client, name, key, record)) return [];
    const { address, instance } = record;
    const since = instance?.since?.toISOString();
    const participant: Participant = {
      role: "past",
      key,
      who: address,
      ...(since === undefined ? {} : { since }),
      token: Number(last.createRevision),
      untilRevision: Number(revision),
    };
    const values = { address, revision: Number(revision) };
    const isGraceful = instance?.state === "leaving";
    const history = isGraceful ? finding("note", "service.left", values) : finding("warning", "service.lost", values);
    return [{ participant, history }];
  });
  const configFindings = await checkServiceConfig(client, name, { signal, timeout: waitMs });
  if (instances.length === 0 && gone.length === 0 && configFindings.length === 0) return undefined;
  // Omit instances that have registered again.
  const histories = gone
    .filter(({ participant }) => !instances.some(({ address }) => address === participant.who))
    .map(({ history }) => history);
  const findings = [
    ...(instances.length === 0
      ? [finding("problem", "service.none", { name, prefix: client.namespace + prefix })]
      : []),
    ...(instances.some(({ isCheckerMissing }) => isCheckerMissing)
      ? [finding("warning", "service.noChecker", { name }, "quorate registry serve --check-allow NETWORK:PORT")]
      : []),
    ...configFindings,
    ...instanceFindings(name, instances),
    ...(histories.length === 0 ? remarks : histories.slice(0, maxListed)),
    ...xdsFindings(name, instances),
  ];
  const parties = [...instances.map(toParticipant), ...gone.map(({ participant }) => participant)];
  return { kind: "service", name, isThere: true, findings, parties };
}

/** Counts the instances that receive traffic, and names only those that need attention. */
function instanceFindings(name: string, instances: readonly LeasedInstance[]): readonly Finding[] {
  const show = `quorate service show ${shellQuotePositional(name)}`;
  const listed = instances.filter(({ state }) => state === "listed").length;
  const concerns = instances.flatMap((instance) => concernAbout(instance) ?? []);
  const omitted = concerns.length - maxListedInstances;
  return [
    ...(listed > 0 ? [finding("good", "service.listed", { count: listed }, show)] : []),
    ...concerns.slice(0, maxListedInstances),
    ...(omitted > 0 ? [finding("note", "service.more", { count: omitted }, show)] : []),
  ];
}

function concernAbout({ address, remainingMs, state, kind, reason = "" }: LeasedInstance): Finding | undefined {
  if (state === "unhealthy") return finding("problem", "service.unhealthy", { address, reason });
  if (state === "drained") return finding("note", "service.drained", { address });
  if (state === "leaving") return finding("note", "service.leaving", { address });
  if (kind !== "persistent" && remainingMs === undefined) return finding("warning", "service.permanent", { address });
  return undefined;
}

const toParticipant = ({
  key,
  address,
  registeredAt,
  leaseId,
  remainingMs,
  revision,
}: LeasedInstance): Participant => ({
  role: "present",
  key,
  who: address,
  ...(registeredAt === undefined ? {} : { since: registeredAt.toISOString() }),
  token: Number(revision),
  ...(leaseId === 0n ? {} : { leaseId: formatLeaseId(leaseId) }),
  ...(remainingMs === undefined ? {} : { leftMs: remainingMs }),
});
