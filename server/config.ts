// The configuration of a member. cli/ builds it from flags, environment variables and the configuration file.

import type { ReplicaConfig } from "./core/replica/options.ts";
import type { SidecarUser } from "./pki/sidecar-user.ts";
import type { TokenSettings } from "./services/auth/auth-components.ts";
import type { HttpAccess } from "./services/http/http-access.ts";
import type { KeepaliveOptions } from "./transport/http2/keepalive.ts";
import type { TlsConfig, TlsRules } from "./transport/tls/tls-context.ts";

/**
 * A fully resolved configuration. The documented defaults are those of the `quorate serve` flags.
 *
 * @experimental
 */
export interface MemberConfig
  extends StorageConfig,
    BootstrapConfig,
    PeerConfig,
    ReplicaConfig,
    ListenerConfig,
    ApiConfig,
    AuditConfig,
    AutoMaintenanceConfig {}

/** Where the member keeps its data, and how much memory it uses. */
export interface StorageConfig {
  /** Path of the data directory. `--data-dir`, default `<name>.quorate`. */
  readonly dataDir: string;
  /** Path of a dedicated WAL directory, or undefined to keep the WAL in `dataDir`. `--wal-dir`. */
  readonly walDir: string | undefined;
  /** Defragments at startup if this many MiB of the store file are free. Default 0: never. */
  readonly defragmentThresholdMegabytes: number;
  /** Target memory use, in bytes; at least 128 MiB. Default: 75% of the cgroup limit, or half the RAM. */
  readonly memoryBudgetBytes: number;
}

/** How the member founds, joins or recovers a cluster. Used by bootstrap/ and datadir/. */
export interface BootstrapConfig {
  /** Human-readable name of this member. `--name`, default "default". */
  readonly name: string;
  /** Peer URLs at which other members reach this one. Used only at the first start. */
  readonly initialAdvertisePeerUrls: readonly string[];
  /** @internal Whether `initialAdvertisePeerUrls` was derived from the listen URLs of a development member. */
  readonly hasDerivedPeerUrls?: boolean;
  /** The initial members, including this one. Used only at the first start. */
  readonly initialCluster: readonly { readonly name: string; readonly peerUrls: readonly string[] }[];
  /** Whether the first start bootstraps a cluster or joins a running one. Default "new". */
  readonly initialClusterState: "new" | "existing";
  /** Distinguishes clusters: the member and cluster IDs are derived from it at bootstrap. */
  readonly initialClusterToken: string;
  /** Peer URLs of a cluster to join if the data directory is empty, and the join token. `--join` and `--token`. */
  readonly join?: { readonly urls: readonly string[]; readonly token: string | undefined };
  /** Path of the file, outside the data volume, with which this member rejoins after losing its data. Default: none. */
  readonly rejoinFile?: string;
  /** Used if `rejoinFile` is not set, and written only in a cluster that has used `join`. Default: none. */
  readonly defaultRejoinFile?: string;
  /**
   * A snapshot file, a backup directory or an S3 URL. If no member of `initialCluster` has data, the first one restores
   * it, and the others join. Requires `initialClusterState: "existing"`. Default: none.
   */
  readonly initialSnapshot?: string;
  /** The StatefulSet of this pod. The cluster shrinks with it, and is never bootstrapped in it twice. Default: none. */
  readonly statefulSet?: string;
  /** Turns this member's data into a new single-member cluster. Default false. */
  readonly forceNewCluster: boolean;
  /**
   * The longest TTL of a session that holds locks. After `forceNewCluster` or `initialSnapshot`, the member waits for that
   * long, plus 10% and a second, before it serves; 0 skips the wait. Default: 60,000, or the longest TTL of a lock in the data.
   */
  readonly maxSessionTtlMs?: number;
  /** Compares this member's data with its peers' before serving. Default false. */
  readonly initialCorruptCheck: boolean;
}

/** Used by the peer listener, the peer transport and automatic membership. */
export interface PeerConfig {
  /** URLs to listen on for peers. Default `http://localhost:2380`. */
  readonly listenPeerUrls: readonly string[];
  /** TLS settings for incoming and outgoing `https` peer connections. Default undefined: no TLS. */
  readonly peerTls: TlsConfig | AutoTls | undefined;
  /**
   * Makes the member create and renew the certificates in `dir` (`--pki-dir`), to which `clientTls` and `peerTls` must refer.
   * With `isInit` (`quorate init`), it also creates the CAs and the root user, and enables auth. With `sidecarUser`,
   * it creates that user and keeps a certificate for it in `discovery.pem`. Default: off.
   */
  readonly pki?:
    | {
        readonly dir: string;
        readonly isInit: boolean;
        /** Contains the CAs that all members share (`--shared-ca-dir`). The first start then enables RBAC. */
        readonly sharedCaDir?: string;
        /** Further hosts for the certificate of the client port (`--tls-san`). */
        readonly extraHosts?: readonly string[];
        readonly sidecarUser?: SidecarUser;
      }
    | undefined;
  /** Requires a peer to connect from a host that its certificate names. Default true. */
  readonly verifyPeerAddresses: boolean;
  /** Maximum number of learners in the cluster. Default 1. */
  readonly maxLearners: number;
  /** Milliseconds after which the leader removes an unreachable voter above the configured size. Default: never. */
  readonly autoRemoveAfterMs?: number;
  /**
   * The new peer URLs of members whose addresses have changed, for a cluster that therefore has no quorum. They are
   * dialed besides the registered ones, and this member registers its own. Default: none.
   */
  readonly movedMembers?: readonly { readonly id: bigint; readonly peerUrls: readonly string[] }[];
  /** Caps the cluster feature version, to keep a rollback possible. Default: the highest of this build. */
  readonly maxFeatureVersion?: number;
}

/** Used by the client and metrics listeners. */
export interface ListenerConfig {
  /** URLs to listen on for clients; port 0 binds a free port. Default `http://localhost:2379`. */
  readonly listenClientUrls: readonly string[];
  /** URLs that serve only HTTP. If any are set, `listenClientUrls` serve only gRPC. Default: none. */
  readonly listenClientHttpUrls: readonly string[];
  /** Client URLs published in the member list. If empty, the bound client URLs are published. */
  readonly advertiseClientUrls: readonly string[];
  /** Additional URLs that serve only `/metrics` and the health endpoints. Default: none. */
  readonly listenMetricsUrls: readonly string[];
  /** Sets `SO_REUSEPORT` on the listeners. `--socket-reuse-port`, default false. */
  readonly reusePort: boolean;
  /** TLS settings for `https` and `unixs` client URLs. Default undefined: no TLS. */
  readonly clientTls: TlsConfig | AutoTls | undefined;
  /** HTTP/2 keepalive settings for client connections. Omitted fields have etcd's defaults. */
  readonly keepalive: Partial<KeepaliveOptions>;
  /** Maximum number of concurrent calls per client connection. Default 10,000. */
  readonly maxConcurrentStreams: number;
}

/** Used by the gRPC services and the HTTP APIs. */
export interface ApiConfig {
  /** Maximum number of comparisons or operations in each list of a transaction. Default 128. */
  readonly maxTxnOps: number;
  /** Interval of watch progress notifications, in milliseconds. Default: 10 minutes. */
  readonly watchProgressIntervalMs: number;
  /** Serves the JSON gateway on the client URLs. Default true. */
  readonly enableGrpcGateway: boolean;
  /** Serves etcd's v2 API (`/v2/`) on the client URLs. Default false. */
  readonly enableV2: boolean;
  /** Serves the profiling endpoints on the client URLs. Default false. */
  readonly enablePprof: boolean;
  /** Allowed CORS origins and host names of HTTP requests. `--cors` and `--host-whitelist`, default empty. */
  readonly httpAccess: HttpAccess;
  /** Type and settings of auth tokens. `--auth-token`, default simple tokens. */
  readonly authToken: TokenSettings;
  /** bcrypt cost factor for new passwords, from 4 to 31. Default 10. */
  readonly bcryptCost: number;
  /** The etcd version reported to clients. Default `3.6.0`. */
  readonly apiVersion: string;
}

/** Used by the audit log and the log of slow calls. */
export interface AuditConfig {
  /** Where audit events go: `default` for the server log, `off`, `stdout`, `stderr` or a file path. */
  readonly auditLog?: string;
  /** Whether writes of keys and leases are audited too. Default: false. */
  readonly auditLogWrites?: boolean;
  /** Unary calls that take this many milliseconds are logged. `--warning-unary-request-duration`, default 300. */
  readonly slowCallMs: number;
}

/** Used by the maintenance that runs on a schedule. */
export interface AutoMaintenanceConfig {
  /** Defragments the store when at least half of its file stays unused. Default true. */
  readonly autoDefrag: boolean;
  /** Scheduled backups. Default undefined: disabled. */
  readonly backup?: BackupConfig | undefined;
}

/** Settings of scheduled backups. */
export interface BackupConfig {
  /** A directory or `s3://bucket/prefix?endpoint=URL&region=NAME`. `--backup-location`. */
  readonly location: string;
  /** Time between backups, in milliseconds; a whole number of seconds. `--backup-interval`, default 1 hour. */
  readonly intervalMs: number;
  /** Number of backups that are retained; at least 1. `--max-backups`, default 72. */
  readonly maxBackups: number;
  /** Whether the location is the default one, inside the data directory. Its backups give way to the store. */
  readonly isLocal?: boolean;
}

/** Generates a self-signed certificate at the first start. The `TlsRules` apply only to client URLs. */
export interface AutoTls extends TlsRules {
  /** Validity of the certificate, in years. `--self-signed-cert-validity`, default 1. */
  readonly validYears: number;
}

/** The etcd version that is reported to clients by default. */
export const defaultApiVersion = "3.6.0";

/** The default storage quota: 2 GiB, as in etcd. */
export const defaultQuotaBytes = 2 * 1024 * 1024 * 1024;
