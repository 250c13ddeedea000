// The input of the health checks. Each check is a pure function from this context to findings, so tests can use
// synthetic contexts.

import type { ClusterReport, MemberReport } from "../cluster-report.ts";
import type { Failure } from "../port.ts";
import { targetOf } from "../port.ts";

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

export interface CertificateReport {
  readonly url: string;
  /** Whether the URL is a peer URL. Peers may use a CA that this client does not trust. */
  readonly isPeer: boolean;
  readonly endsAtMs: number;
  /** Subject alternative names, such as `DNS:node-1, IP Address:10.0.0.1`. */
  readonly names: string;
  readonly isForHost: boolean;
  /** The chain verification error, or `undefined` if the certificate is trusted. */
  readonly distrust: string | undefined;
}

/** Returns the member's name, or its ID if it has none. */
export const nameOf = ({ name, id }: Pick<MemberReport, "name" | "id">): string => (name === "" ? id : name);

export const hostOf = (url: string): string | undefined => {
  const target = targetOf(url);
  return target !== undefined && "host" in target ? target.host : undefined;
};

/** A placeholder for a peer URL, with the scheme that the cluster uses. */
export const examplePeerUrl = ({ members }: ClusterReport): string =>
  `${members.some(({ peerUrls }) => peerUrls.some((url) => url.startsWith("https:"))) ? "https" : "http"}://HOST:2380`;

export const isLoopback = (url: string): boolean => {
  const host = hostOf(url);
  return host !== undefined && /^(localhost|127\.\d+\.\d+\.\d+|::1|0\.0\.0\.0|::)$/.test(host);
};

/** Whether the member is reachable but requires valid credentials. */
export const isLoginFailure = ({ code }: Failure): boolean => code === "UNAUTHENTICATED" || code === "AUTH_FAILED";

/** Returns a command for diagnosing a connection failure, or `undefined` if none would help. */
export function nextStep(url: string, { code }: Failure): string | undefined {
  const host = hostOf(url) ?? "";
  switch (code) {
    case "ENOTFOUND":
    case "EAI_AGAIN":
      return `getent hosts ${host}`;
    case "ETIMEDOUT":
    case "EHOSTUNREACH":
    case "ENETUNREACH":
      return `ping -c 3 ${host}`;
    case "ECONNREFUSED":
    case "ERR_NO_ANSWER":
      return `${isLoopback(url) ? "" : `ssh ${host} `}systemctl status quorate etcd`;
    default:
      return undefined;
  }
}
