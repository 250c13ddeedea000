// The input of the health checks. Each check is a pure function from this context to findings, so tests can use
// synthetic contexts.

import { dialsOwnMachine } from "../../../lib/net/loopback.ts";
import type { ClusterReport, MemberReport } from "../cluster-report.ts";
import type { Failure } from "../port.ts";
import { isTlsFailure, targetOf } from "../port.ts";
import type { CertificateReport } from "../read-certificate.ts";

export interface CheckContext extends EndpointProbes {
  readonly report: ClusterReport;
}

export interface EndpointProbes {
  /** The members' peer URLs, with the result of connecting to each from this host. */
  readonly peerPorts: readonly PeerPort[];
  readonly certificates: readonly CertificateReport[];
  /** Whether certificate verification is disabled. */
  readonly skipsVerification: boolean;
  /** Expiry time of the local client certificate. */
  readonly ownCertificateEndsAtMs: number | undefined;
}

export interface PeerPort {
  readonly memberId: string;
  readonly url: string;
  readonly failure: Failure | undefined;
}

/** Returns the member's name, or its ID if it has none. */
export const nameOf = ({ name, id }: Pick<MemberReport, "name" | "id">): string => (name === "" ? id : name);

export const hostOf = (url: string): string | undefined => {
  const target = targetOf(url);
  return target !== undefined && "host" in target ? target.host : undefined;
};

/** Whether a URL works only on the machine that it was configured on. */
export const isLocalOnlyUrl = (url: string): boolean => {
  const host = hostOf(url);
  return host !== undefined && dialsOwnMachine(host);
};

/** Whether the member is reachable but requires valid credentials. */
export const isLoginFailure = ({ code }: Failure): boolean => code === "UNAUTHENTICATED" || code === "AUTH_FAILED";

/** Whether there is evidence that a member is running, even if this client cannot use it. */
export function isRunning({ members }: ClusterReport, { id, endpoint, failure }: MemberReport): boolean {
  if (endpoint !== undefined || (failure !== undefined && isTlsFailure(failure))) return true;
  // The peers of a paused member take several seconds to notice.
  return failure?.code !== "ERR_NO_ANSWER" && members.some(({ metrics }) => metrics?.peers?.active.includes(id));
}
