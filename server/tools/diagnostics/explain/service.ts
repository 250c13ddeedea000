// Explains a service: its instances, and those that recently deregistered or expired.
import { inspectLeasedInstances, type LeasedInstance } from "../../../../recipes/internal.ts";
import { instancePrefix, isInstanceOf, readEndpoint } from "../../../../recipes/registry/records/endpoint-record.ts";
import { formatLeaseId } from "../../../../sdk/internal.ts";
import { shellQuotePositional } from "../../../lib/shell-quote.ts";
import { type Finding, finding } from "../finding.ts";
import {
  type ExplainContext,
  type Explanation,
  maxListed,
  type Participant,
  readPast,
  secondsSince,
} from "./explanation.ts";
import { xdsFindings } from "./xds.ts";

const waitMs = 10_000;
const maxListedInstances = 20;

/** Returns `undefined` if the service has had no instances recently. */
export async function explainService(context: ExplainContext): Promise<Explanation | undefined> {
  const { client, name, signal, nowMs } = context;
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
  if (instances.length === 0 && gone.length === 0) return undefined;
  // Omit instances that have registered again.
  const histories = gone
    .filter(({ participant }) => !instances.some(({ address }) => address === participant.who))
    .map(({ history }) => history);
  const count = instances.length - maxListedInstances;
  const findings = [
    ...(instances.length === 0 ? [finding("problem", "service.none", { name, prefix: client.prefix + prefix })] : []),
    ...(instances.some(({ isCheckerMissing }) => isCheckerMissing)
      ? [finding("warning", "service.noChecker", { name }, "quorate registry serve --check-allow NETWORK:PORT")]
      : []),
    ...instances.slice(0, maxListedInstances).map((instance) => instanceFinding(instance, nowMs)),
    ...(count > 0
      ? [finding("note", "service.more", { count }, `quorate service show ${shellQuotePositional(name)}`)]
      : []),
    ...(histories.length === 0 ? remarks : histories.slice(0, maxListed)),
    ...xdsFindings(name, instances),
  ];
  const parties = [...instances.map(toParticipant), ...gone.map(({ participant }) => participant)];
  return { kind: "service", name, isThere: true, findings, parties };
}

function instanceFinding(instance: LeasedInstance, nowMs: number): Finding {
  const { address, leaseId, remainingMs, registeredAt, state, kind, reason = "" } = instance;
  if (state === "unhealthy") return finding("problem", "service.unhealthy", { address, reason });
  if (state === "drained") return finding("note", "service.drained", { address });
  if (state === "leaving") return finding("note", "service.leaving", { address });
  if (kind === "persistent") return finding("good", "service.persistent", { address });
  if (remainingMs === undefined) return finding("warning", "service.permanent", { address });
  const lease = formatLeaseId(leaseId);
  const leftSeconds = remainingMs / 1000;
  const listedSeconds = secondsSince(registeredAt?.toISOString(), nowMs);
  return listedSeconds === undefined
    ? finding("good", "service.instance", { address, lease, leftSeconds })
    : finding("good", "service.instanceSince", { address, lease, leftSeconds, listedSeconds });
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
