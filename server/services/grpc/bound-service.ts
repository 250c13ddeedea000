// A service definition paired with its implementation, with the types erased so that services can be put in a list.
import type { CompatServiceDefinition, ServiceImplementation } from "nice-grpc";

export interface BoundService {
  readonly definition: CompatServiceDefinition;
  readonly implementation: ServiceImplementation<CompatServiceDefinition>;
}

/** Pairs a definition with its implementation, checking their types at compile time. */
export function bindService<Definition extends CompatServiceDefinition>(
  definition: Definition,
  implementation: ServiceImplementation<Definition>,
): BoundService {
  return { definition, implementation: implementation as ServiceImplementation<CompatServiceDefinition> };
}
