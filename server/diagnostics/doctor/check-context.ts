// What the doctor looks at: one report, and what was found at addresses and in certificates. Every check is a function from
// this to findings, so each can be tried with a patient that is made up.
import type { ClusterReport, Failure, MemberReport } from "../cluster-report.ts";
import { targetOf } from "../port.ts";

export interface Patient extends Surroundings {
  readonly report: ClusterReport;
}

export interface Surroundings {
  /** Addresses where members listen for one another, and what a connection from here comes to. */
  readonly peerPorts: readonly PeerPort[];
  readonly certificates: readonly CertificateReport[];
  /** Whether certificates are taken whoever has signed them. */
  readonly trustsAnybody: boolean;
  /** When the client certificate that is used here ends. */
  readonly ownCertificateEndsAtMs: number | undefined;
}

export interface PeerPort {
  readonly memberId: string;
  readonly url: string;
  readonly failure: Failure | undefined;
}

export interface CertificateReport {
  readonly url: string;
  /** Clients and members may trust different authorities, and here we are a client. */
  readonly isPeer: boolean;
  readonly endsAtMs: number;
  /** What it is made out to, as it says: `DNS:node-1, IP Address:10.0.0.1`. */
  readonly names: string;
  readonly isForHost: boolean;
  /** Why its chain is not trusted; `undefined` if it is. */
  readonly distrust: string | undefined;
}

/** As people call it. */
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

/** It answers, and wants to know who asks. */
export const isLoginFailure = ({ code }: Failure): boolean => code === "UNAUTHENTICATED" || code === "AUTH_FAILED";

/** What a person would look at next, given why an address does not answer; `undefined` where the reason says it all. */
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
