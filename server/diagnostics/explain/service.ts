// A service: its instances, and those that went lately, in good order or without a word.
import { type InstanceInspection, Registry } from "../../../recipes/index.ts";
import { isInstanceOf, readEndpoint } from "../../../recipes/registry/endpoint-record.ts";
import { formatLeaseId } from "../../../sdk/index.ts";
import { shellQuotePositional } from "../../lib/shell-quote.ts";
import { type Finding, finding } from "../finding.ts";
import { type Explanation, type Look, type Party, readPast, secondsSince, toldMax } from "./explanation.ts";

const waitMs = 10_000;
const instancesToldMax = 20;

/** `undefined` where the service has no instances, nor had any lately. */
export async function explainService(look: Look): Promise<Explanation | undefined> {
  const { client, name, signal, nowMs } = look;
  const prefix = `${name}/`;
  const instances = await new Registry(client).inspect(name, { signal, timeout: waitMs });
  const { departures, remarks } = await readPast(look, prefix);
  const gone = departures.flatMap(({ key, revision, last }) => {
    const record = last === undefined ? undefined : readEndpoint(last.value);
    if (last === undefined || record === undefined || !isInstanceOf(key.slice(prefix.length), record)) return [];
    const { address, instance } = record;
    const since = instance?.since?.toISOString();
    const party: Party = {
      role: "past",
      key,
      who: address,
      ...(since === undefined ? {} : { since }),
      token: Number(last.createRevision),
      untilRevision: Number(revision),
    };
    const values = { address, revision: Number(revision) };
    const isOrderly = instance?.state === "leaving";
    const story = isOrderly ? finding("note", "service.left", values) : finding("warning", "service.lost", values);
    return [{ party, story }];
  });
  if (instances.length === 0 && gone.length === 0) return undefined;
  // An address that is listed again is no news.
  const stories = gone
    .filter(({ party }) => !instances.some(({ address }) => address === party.who))
    .map(({ story }) => story);
  const count = instances.length - instancesToldMax;
  const findings = [
    ...(instances.length === 0 ? [finding("problem", "service.none", { name })] : []),
    ...instances.slice(0, instancesToldMax).map((instance) => instanceFinding(instance, nowMs)),
    ...(count > 0
      ? [finding("note", "service.more", { count }, `quorate service show ${shellQuotePositional(name)}`)]
      : []),
    ...(stories.length === 0 ? remarks : stories.slice(0, toldMax)),
  ];
  const parties = [...instances.map(toParty), ...gone.map(({ party }) => party)];
  return { kind: "service", name, isThere: true, findings, parties };
}

function instanceFinding(instance: InstanceInspection, nowMs: number): Finding {
  const { address, leaseId, remainingMs, since, state } = instance;
  if (state === "leaving") return finding("note", "service.leaving", { address });
  if (remainingMs === undefined) return finding("warning", "service.permanent", { address });
  const lease = formatLeaseId(leaseId);
  const leftSeconds = remainingMs / 1000;
  const listedSeconds = secondsSince(since?.toISOString(), nowMs);
  return listedSeconds === undefined
    ? finding("good", "service.instance", { address, lease, leftSeconds })
    : finding("good", "service.instanceSince", { address, lease, leftSeconds, listedSeconds });
}

const toParty = ({ key, address, since, leaseId, remainingMs, revision }: InstanceInspection): Party => ({
  role: "present",
  key,
  who: address,
  ...(since === undefined ? {} : { since: since.toISOString() }),
  token: Number(revision),
  ...(leaseId === 0n ? {} : { leaseId: formatLeaseId(leaseId) }),
  ...(remainingMs === undefined ? {} : { leftMs: remainingMs }),
});
