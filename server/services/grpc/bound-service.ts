// A service definition paired with its implementation, with the types erased so that services can be put in a list.
import type { ServiceDefinition, ServiceImplementation } from "../../transport/grpc/grpc-method.ts";

export interface BoundService {
  readonly definition: ServiceDefinition;
  readonly implementation: ServiceImplementation<ServiceDefinition>;
}

/** Pairs a definition with its implementation, checking their types at compile time. */
export function bindService<Definition extends ServiceDefinition>(
  definition: Definition,
  implementation: ServiceImplementation<Definition>,
): BoundService {
  return { definition, implementation: implementation as ServiceImplementation<ServiceDefinition> };
}
