// Settings for discovering the initial cluster when --initial-cluster is not set.

/** Discovery through DNS SRV records. */
export interface SrvDiscovery {
  readonly kind: "srv";
  readonly domain: string;
  /** Distinguishes clusters in the same domain; empty if unused. */
  readonly suffix: string;
}

/** Discovery through an existing cluster, in which the new members register under a token. */
export interface RegistryDiscovery {
  readonly kind: "registry";
  readonly token: string;
  readonly endpoints: readonly string[];
  readonly connectTimeoutMs: number;
  readonly requestTimeoutMs: number;
  /** Idle time before a keepalive probe. */
  readonly keepaliveMs: number;
  readonly keepaliveTimeoutMs: number;
  /** Applies to endpoints that have no URL scheme. */
  readonly usesTls: boolean;
  readonly skipsVerification: boolean;
  readonly certFile: string;
  readonly keyFile: string;
  readonly caFile: string;
  readonly user: string;
  readonly password: string;
}

export type Discovery = SrvDiscovery | RegistryDiscovery;
