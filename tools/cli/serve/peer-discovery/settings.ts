// Settings for discovering the initial cluster when --initial-cluster is not set.
import type { ClientOptions } from "../../../../sdk/index.ts";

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
  /** Reads the TLS files, which need to exist only at the first start. */
  readClientOptions(): ClientOptions;
}

export type Discovery = SrvDiscovery | RegistryDiscovery;
