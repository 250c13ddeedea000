// What a member is started with, once flags, environment and file have been read and checked (cli/). Everything here
// is resolved: no defaults are left to fill in, no text to parse.
import type { AutoCompaction } from "./replica/maintenance/auto-compactor.ts";
import type { UpkeepTimes } from "./replica/maintenance/maintenance-intervals.ts";
import type { TokenSettings } from "./services/auth/token-settings.ts";
import type { HttpAccess } from "./services/http/http-access.ts";
import type { KeepaliveOptions } from "./transport/http2/keepalive.ts";
import type { TlsOptions, TlsRules } from "./transport/tls/tls-context.ts";

export interface MemberConfig {
  readonly name: string;
  /** Everything the member keeps is below this folder, but for the log if it has one of its own. */
  readonly dataDir: string;
  /** The log's folder, for a disk of its own; undefined: below `dataDir`. */
  readonly walDir: string | undefined;
  /** URLs of the client listeners: `http://127.0.0.1:2379`, ... Port 0 takes a free one. */
  readonly listenClientUrls: readonly string[];
  /** URLs that serve plain HTTP to clients. When there are any, `listenClientUrls` serve gRPC and nothing else. */
  readonly listenClientHttpUrls: readonly string[];
  /** URLs that clients are told of. */
  readonly advertiseClientUrls: readonly string[];
  /** URLs that answer /metrics and the health checks and nothing else. */
  readonly listenMetricsUrls: readonly string[];
  readonly listenPeerUrls: readonly string[];
  /** Listen on ports that other processes listen on too, if they allow it as well (`SO_REUSEPORT`). */
  readonly reusesPorts: boolean;
  readonly initialAdvertisePeerUrls: readonly string[];
  /** The cluster's members when this one starts for the very first time, by name. Not read again after that. */
  readonly initialCluster: readonly { readonly name: string; readonly peerUrls: readonly string[] }[];
  /** Whether the cluster begins with this member, or had it added while running. */
  readonly initialClusterState: "new" | "existing";
  readonly initialClusterToken: string;
  /** Make a new cluster of this member alone, with the data that it has. */
  readonly forceNewCluster: boolean;
  /** Refuse changes of membership that could cost the quorum. */
  readonly strictReconfigCheck: boolean;
  readonly learnersMax: number;
  /** Holds the cluster feature version at or below this, to keep a rollback possible. Default: the highest of this build. */
  readonly maxFeatureVersion?: number;
  /** Ask whether an election can be won before starting one. */
  readonly preVote: boolean;
  /** Entries kept in the log for members that fall behind. */
  readonly snapshotCatchUpEntries: number;
  /** How clients and the member find out that the other one is gone. */
  readonly keepalive: Partial<KeepaliveOptions>;
  /** Calls that a client may have under way on one connection. */
  readonly streamsMax: number;
  readonly heartbeatIntervalMs: number;
  readonly electionTimeoutMs: number;
  /** Comparisons and operations that a list of a txn may have. */
  readonly txnOperationsMax: number;
  /** Largest request, in bytes. */
  readonly requestBytesMax: number;
  /** Unary calls that take this long are logged. */
  readonly slowCallMs: number;
  /** Commands that take this long to apply are logged. */
  readonly slowApplyMs: number;
  /** The store is defragmented before serving when so much of its file is free; 0 for never. */
  readonly defragmentThresholdMegabytes: number;
  /** Bytes that the store may use; 0 for no limit. */
  readonly quotaBytes: number;
  /** Anonymous memory that the member aims to stay within; at least 128 MiB. See docs/operations/memory.md. */
  readonly memoryBudgetBytes: number;
  readonly watchProgressIntervalMs: number;
  /** History that the cluster's leader gives up by itself; undefined: none. */
  readonly autoCompaction: AutoCompaction | undefined;
  /** Serve JSON over HTTP on the client URLs. */
  readonly hasGateway: boolean;
  /** Serve etcd's first API, `/v2/`, on the client URLs. */
  readonly hasV2: boolean;
  /** Who may call the client URLs by plain HTTP. */
  readonly httpAccess: HttpAccess;
  /** When the store is compared with the others' and looked through. */
  readonly upkeepTimes: UpkeepTimes;
  /** Compare this member's data with the others' before it serves anybody, and not only soon after. */
  readonly comparesBeforeServing: boolean;
  /** What users get for their passwords. */
  readonly authToken: TokenSettings;
  /** Rounds of bcrypt for new passwords, as a power of two. */
  readonly bcryptCost: number;
  /** How long a login counts after its last use, where tokens are simple ones. */
  readonly authTokenTtlMs: number;
  /** For `https` and `unixs` client URLs. */
  readonly clientTls: TlsConfig | AutoTls | undefined;
  /** For `https` peer URLs, both ways. */
  readonly peerTls: TlsConfig | AutoTls | undefined;
  /** Whether a member whose certificate names hosts must call from one of them. */
  readonly checksPeerAddresses: boolean;
  /** Serve profiles of the process to clients. */
  readonly servesProfiles: boolean;
  /** What is said where etcd would say its version. */
  readonly apiVersion: string;
}

/**
 * The member makes a certificate for itself at its first start. It encrypts, and proves nothing. The rules are for the
 * client port only.
 */
export interface AutoTls extends TlsRules {
  readonly validYears: number;
}

/** Certificates of one side of a member, its client port or its peer port. Named as etcd's flags are. */
export interface TlsConfig extends TlsOptions {
  /** A certificate to show when calling other members, if not the one above. */
  readonly clientCertFile?: string;
  readonly clientKeyFile?: string;
  /** The certificate was made by the member itself, so nobody can vouch for it: it encrypts and proves nothing. */
  readonly isSelfSigned?: boolean;
}

/** The version of etcd's API that is offered, unless a test suite says otherwise. */
export const apiVersionDefault = "3.6.0";

/** etcd's default quota. */
export const quotaBytesDefault = 2 * 1024 * 1024 * 1024;
