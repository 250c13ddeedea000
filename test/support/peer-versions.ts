// The feature versions for a handshake that a test writes itself.
import { supportedFeatureVersions } from "../../server/core/state/feature-version.ts";
import type { VersionReport } from "../../server/peers/peer-versions.ts";

/** A member of this build accepts a peer with these. */
export const acceptedVersions: VersionReport = { ...supportedFeatureVersions, current: supportedFeatureVersions.min };
