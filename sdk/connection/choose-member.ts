// Decides which member a client uses, and which connections it opens and closes. The function is pure; endpoint-pool.ts calls
// it after every event and carries out the result. DESIGN.md lists the rules.

/**
 * Where an endpoint stands in a round of the search. A round begins when the endpoint in use fails, or when the previous
 * round has found nothing.
 * - `due`: it has not failed in this round, and was not in backoff at the start.
 * - `skipped`: it was in backoff at the start, or has failed a call since.
 * - `failed`: a dial has failed.
 */
export type Turn = "due" | "skipped" | "failed";

/**
 * Why other endpoints get trials. A trial tests a member with a linearizable read before the client moves to it.
 * - `leader`: a connected member has no leader.
 * - `return`: a fallback is in use.
 */
export type TrialReason = "leader" | "return";

/** What is known about an endpoint. Times are on the monotonic clock. */
export interface EndpointFacts {
  /** Whether the address comes from the member list, and not from the client's options. */
  readonly isFallback: boolean;
  /** Whether a member advertises the address. Otherwise it may be a proxy. */
  readonly isAdvertised: boolean;
  readonly isLearner: boolean;
  /**
   * The connection, if one accepts calls.
   * - `new`: it has not been chosen yet.
   * - `working`: it has been chosen, and has failed no call.
   * - `suspect`: it has failed a call. Later calls do not change that, because it may serve reads and ignore keepalives.
   */
  readonly link: "none" | "new" | "working" | "suspect";
  /** Whether it is connected to a member that has no leader. */
  readonly isLeaderless: boolean;
  /** The number of failures since the last success. */
  readonly failures: number;
  /** Whether the last dial has failed. */
  readonly isDown: boolean;
  /** The end of the backoff. */
  readonly retryAtMs: number;
  readonly turn: Turn;
  readonly isDialing: boolean;
  /** When the last dial or trial began. */
  readonly triedAtMs: number;
  readonly dialFailedAtMs: number;
  /** `due` if it may begin a trial in the current round of trials. */
  readonly trial: "none" | "due" | "running" | "failed";
}

export interface Situation<E extends EndpointFacts> {
  /** The configured endpoints and then the fallbacks, each in order of preference. */
  readonly endpoints: readonly E[];
  /** The connected endpoint in use. Undefined during a search. */
  readonly current: E | undefined;
  readonly isRoundRobin: boolean;
  /** When the endpoint in use last failed, or the client first needed one. */
  readonly searchSinceMs: number;
  /** When the trials will have failed to find a leader for so long that the cluster must have lost its quorum. */
  readonly quorumLostAtMs: number;
  /** The endpoint that has just passed a trial. */
  readonly passed: { readonly endpoint: E; readonly reason: TrialReason } | undefined;
}

export interface Choice<E> {
  /** A connected endpoint, or undefined if calls must wait. */
  readonly use: E | undefined;
  readonly dial: readonly E[];
  /** The endpoints whose trials begin. */
  readonly test: readonly E[];
  /** The endpoints whose connections are closed. */
  readonly drop: readonly E[];
  /** Unless something happens, the choice is the same until this time. It may be infinite. */
  readonly lookAgainAtMs: number;
}

/** How long an attempt delays the next one, which then runs in parallel. */
const staggerMs = 250;
/** How long a search waits for the configured endpoints before it also accepts a suspect connection or a fallback. */
const searchTimeoutMs = 1000;

const isConnected = ({ link }: EndpointFacts): boolean => link !== "none";
const isSound = ({ link }: EndpointFacts): boolean => link === "new" || link === "working";
const isVoterWithLeader = ({ isLearner, isLeaderless }: EndpointFacts): boolean => !isLearner && !isLeaderless;
const isFailing = ({ link, failures }: EndpointFacts): boolean => link === "suspect" && failures > 0;
const configuredOf = <E extends EndpointFacts>(all: readonly E[]): E[] => all.filter(({ isFallback }) => !isFallback);

export function chooseMember<E extends EndpointFacts>(situation: Situation<E>, nowMs: number): Choice<E> {
  const { endpoints, current } = situation;
  const found = current === undefined ? search(situation, nowMs) : (replacement(situation, current) ?? current);
  const fallback = nextFallback(situation, found, nowMs);
  const use = fallback !== undefined && isConnected(fallback) ? fallback : found;
  const dial = use === undefined ? nextConfigured(situation, nowMs) : [];
  if (fallback !== undefined && fallback !== use) dial.push(fallback);
  const drop = endpoints.filter((endpoint) => endpoint !== use && isUnwanted(endpoint, situation, use));
  const kept = endpoints.filter((endpoint) => !drop.includes(endpoint) && !dial.includes(endpoint));
  const test = nextTrials(kept, use, nowMs);
  const times = endpoints.flatMap((one) => [
    one.retryAtMs,
    (dial.includes(one) || test.includes(one) ? nowMs : one.triedAtMs) + staggerMs,
  ]);
  times.push(situation.searchSinceMs + searchTimeoutMs, situation.quorumLostAtMs);
  return { use, dial, test, drop, lookAgainAtMs: Math.min(...times.filter((timeMs) => timeMs > nowMs)) };
}

/** Whether every configured endpoint has had its chance in this round. */
export const isRoundOver = (endpoints: readonly EndpointFacts[]): boolean =>
  configuredOf(endpoints).every(({ turn, isDialing }) => turn === "failed" || (turn === "skipped" && !isDialing));

export function trialReason(
  endpoints: readonly EndpointFacts[],
  current: EndpointFacts | undefined,
): TrialReason | undefined {
  if (endpoints.some(({ isLeaderless }) => isLeaderless)) return "leader";
  return current?.isFallback ? "return" : undefined;
}

/** Returns the connected endpoint that ends a search, if any. */
function search<E extends EndpointFacts>(situation: Situation<E>, nowMs: number): E | undefined {
  const { endpoints, passed } = situation;
  const sound = passed?.endpoint ?? endpoints.find(isSound);
  if (sound !== undefined) return sound;
  const suspects = endpoints.filter(isConnected);
  // Without a quorum, the dials of dead hosts would only keep the calls from a survivor.
  const hasLostQuorum = nowMs >= situation.quorumLostAtMs && suspects[0]?.isLeaderless === true;
  if (situation.isRoundRobin || hasLostQuorum || isRoundOver(endpoints)) return suspects[0];
  const [next] = nextConfigured(situation, nowMs);
  if (next !== undefined && isConnected(next)) return next;
  // The dial of a hung member lasts for the connect timeout, which is too long for a lease.
  if (nowMs < situation.searchSinceMs + searchTimeoutMs) return undefined;
  return configuredOf(suspects).find(({ isLearner, retryAtMs }) => !isLearner && retryAtMs <= nowMs);
}

/** Returns the endpoint that takes over although `current` is connected, if any. */
function replacement<E extends EndpointFacts>({ endpoints, passed }: Situation<E>, current: E): E | undefined {
  if (passed?.reason === "leader" && current.isLeaderless) return passed.endpoint;
  if (passed?.reason === "return" && current.isFallback) return passed.endpoint;
  const isDoubtful = current.link === "suspect" || (current.isLeaderless && current.failures > 0);
  if (!isDoubtful) return undefined;
  // A slow link looks like a hung member until it connects, and would otherwise lose every search to a suspect.
  return endpoints.filter(isSound).find((one) => (one.isFallback ? isFailing(current) : isVoterWithLeader(one)));
}

/** Returns the configured endpoints whose turn has come in a search. */
function nextConfigured<E extends EndpointFacts>(situation: Situation<E>, nowMs: number): E[] {
  const { endpoints, isRoundRobin } = situation;
  if (isRoundOver(endpoints)) return [];
  const queue = queueOf(configuredOf(endpoints), nowMs).filter((one) => !isConnected(one) || one.turn === "due");
  if (isRoundRobin) return queue;
  return isHeldUp(situation, false, nowMs) ? [] : queue.slice(0, 1);
}

/** Returns the fallback whose turn has come, if the client needs one in spite of `found`. */
function nextFallback<E extends EndpointFacts>(
  situation: Situation<E>,
  found: E | undefined,
  nowMs: number,
): E | undefined {
  const { endpoints, searchSinceMs } = situation;
  if (isHeldUp(situation, true, nowMs)) return undefined;
  const configured = configuredOf(endpoints);
  const queue = queueOf(
    endpoints.filter((one) => one.isFallback && one !== found),
    nowMs,
  );
  const isUnreachable = configured.every(({ isDown }) => isDown) || nowMs >= searchSinceMs + searchTimeoutMs;
  if (found === undefined && isUnreachable) return queue[0];
  // Where a member fails calls, another may serve them. A connected proxy is left to find one itself.
  const hasMemberFailed = endpoints.some((one) => one.isAdvertised && isFailing(one) && one.turn !== "due");
  if (!hasMemberFailed || !configured.every(({ isDown, failures }) => isDown || failures > 0)) return undefined;
  if (found !== undefined && (!isFailing(found) || (found.isFallback && found.turn === "due"))) return undefined;
  // Each is tried once per failure, so that an idle client does not keep dialing addresses that it cannot reach.
  return queue.find(({ turn }) => turn === "due");
}

/** Orders the endpoints that can be tried: those that are due in order of preference, and then the least recently tried. */
function queueOf<E extends EndpointFacts>(group: readonly E[], nowMs: number): E[] {
  const ready = group.filter(({ isDialing, retryAtMs }) => !isDialing && retryAtMs <= nowMs);
  const others = ready.filter(({ turn }) => turn !== "due").sort((a, b) => a.triedAtMs - b.triedAtMs);
  return [...ready.filter(({ turn }) => turn === "due"), ...others];
}

/**
 * Whether a recent dial still delays the next one of its kind. The failure of any dial, or of the endpoint in use, ends that
 * delay. Fallbacks may be unreachable from here, so they never delay a configured endpoint.
 */
function isHeldUp({ endpoints, searchSinceMs }: Situation<EndpointFacts>, isFallback: boolean, nowMs: number): boolean {
  const failedAtMs = Math.max(searchSinceMs, ...endpoints.map(({ dialFailedAtMs }) => dialFailedAtMs));
  return endpoints.some(
    (one) =>
      one.isFallback === isFallback &&
      one.isDialing &&
      one.triedAtMs >= failedAtMs &&
      nowMs < one.triedAtMs + staggerMs,
  );
}

function nextTrials<E extends EndpointFacts>(endpoints: readonly E[], use: E | undefined, nowMs: number): E[] {
  const due = endpoints.filter(({ trial, isDialing }) => trial === "due" && !isDialing);
  const reason = trialReason(endpoints, use);
  // Calls are waiting, so all begin at once. A backoff at a connected address may be due to its member alone: a balancer
  // gives the next connection to another.
  if (reason === "leader") return due.filter((one) => !one.isLearner && (isConnected(one) || one.retryAtMs <= nowMs));
  const isWaiting = endpoints.some(({ trial, triedAtMs }) => trial === "running" && nowMs < triedAtMs + staggerMs);
  return reason === "return" && !isWaiting ? configuredOf(due).slice(0, 1) : [];
}

/** Whether the connection of an endpoint that is not in use must be closed. Others stay open for the streams on them. */
function isUnwanted<E extends EndpointFacts>(
  endpoint: E,
  { passed, isRoundRobin }: Situation<E>,
  use: E | undefined,
): boolean {
  if (use === undefined || !isConnected(endpoint)) return false;
  if (endpoint.isLeaderless && passed?.reason === "leader") return true;
  if (endpoint.trial === "running" || (isRoundRobin && !endpoint.isFallback)) return false;
  // An unused connection is not checked for liveness.
  if (endpoint.link === "new") return true;
  // A balancer may give the connection of the next trial to a better member.
  if (use.isFallback && !endpoint.isFallback) return endpoint.trial === "failed";
  // Streams must not bypass a proxy that works.
  return endpoint.isFallback && !use.isFallback && isSound(use) && isVoterWithLeader(use);
}
