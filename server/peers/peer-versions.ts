// Feature versions in the peer handshake: rejects peers that cannot run in this cluster, and records what the others support.
import { checkFeatureVersion, type FeatureVersionRange, initialFeatureVersion } from "../core/state/feature-version.ts";
import { messageTypeCount } from "./message-codec.ts";

/** What a member reports in every handshake message. */
export interface VersionReport extends FeatureVersionRange {
  /** The cluster feature version that the member has applied. */
  readonly current: number;
  /** Identifies the member's release and commit. Older members do not report it. */
  readonly build?: string;
  /** The number of Raft message types that the member decodes; see message-codec.ts. */
  readonly messageTypes?: number;
}

/** The report of a dialer that only asks for the member list, or of a rejection that has none. */
export const unversioned: VersionReport = {
  min: initialFeatureVersion,
  max: initialFeatureVersion,
  current: initialFeatureVersion,
};

export interface PeerVersionsOptions {
  readonly supported: FeatureVersionRange;
  readonly current: () => number;
  readonly build?: string;
  /** Called with a FeatureVersionError when the cluster has moved beyond `supported`. The member must stop. */
  readonly onFailed: (error: unknown) => void;
}

export class PeerVersions {
  readonly #options: PeerVersionsOptions;

  constructor(options: PeerVersionsOptions) {
    this.#options = options;
  }

  get own(): VersionReport {
    const { supported, current, build } = this.#options;
    return { ...supported, current: current(), messageTypes: messageTypeCount, ...(build !== undefined && { build }) };
  }

  /**
   * Returns why this member and the peer are incompatible, for the logs of both, or undefined if they are compatible.
   */
  conflictWith(peer: VersionReport): string | undefined {
    const { own } = this;
    // `current` may be below `min`: a new member has not applied anything yet.
    const required = Math.max(own.current, own.min, peer.current, peer.min);
    const supported = Math.min(own.max, peer.max);
    if (required <= supported) return undefined;
    return `feature version ${required} is required, but one side supports at most ${supported}; upgrade that member`;
  }

  /**
   * Stops this member if the peer has applied a version that it does not support. Pass only responses to this member's own
   * handshakes, from a peer with the same cluster and history.
   */
  onRejectedBy({ current }: VersionReport): void {
    const { supported, onFailed } = this.#options;
    if (current <= supported.max) return;
    try {
      checkFeatureVersion("rejoin the cluster", current, supported);
    } catch (error) {
      onFailed(error);
    }
  }
}
