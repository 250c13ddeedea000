// The rows of `service list`.
import type { Catalog } from "../../../recipes/for-tools.ts";

/** A service that has instances. Processes that share an address count as one. */
export interface ServiceSummary {
  readonly name: string;
  /** Number of instances that receive traffic. */
  readonly instances: number;
  readonly unhealthy: number;
  readonly drained: number;
  /** Revision of the last write. Deletions are not reflected. */
  readonly revision: bigint;
  /** `true` if an instance has probes but no health checker runs for the service. */
  readonly isCheckerMissing: boolean;
}

/** Returns the services of a catalog, sorted by name. */
export function summarizeServices(catalog: Catalog): readonly ServiceSummary[] {
  return catalog.services.map((name) => {
    const all = catalog.mergedInstances(name);
    const count = (wanted: string): number => all.filter(({ state }) => state === wanted).length;
    return {
      name,
      instances: count("listed"),
      unhealthy: count("unhealthy"),
      drained: count("drained"),
      revision: catalog.revisionOf(name),
      isCheckerMissing: all.some(({ isCheckerMissing }) => isCheckerMissing),
    };
  });
}
