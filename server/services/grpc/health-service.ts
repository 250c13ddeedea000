// The standard gRPC health service. It reports only the overall server status, under the empty service name.

import { ServerError, Status } from "nice-grpc-common";
import {
  type HealthCheckResponse,
  HealthCheckResponse_ServingStatus,
  HealthDefinition,
} from "../../../proto/gen/health/v1/health.ts";
import { CancelledError } from "../../lib/abort.ts";
import { type BoundService, bindService } from "./bound-service.ts";
import type { Interceptor } from "./interceptor.ts";

const path = (method: string): string => `/${HealthDefinition.fullName}/${method}`;

/** The member's serving status, with change notification. */
export class ServingState {
  #isServing = true;
  #changed: PromiseWithResolvers<void> = Promise.withResolvers();

  get isServing(): boolean {
    return this.#isServing;
  }

  /** Resolves on the next status change. */
  get changed(): Promise<void> {
    return this.#changed.promise;
  }

  set(isServing: boolean): void {
    if (this.#isServing === isServing) return;
    this.#isServing = isServing;
    this.#changed.resolve();
    this.#changed = Promise.withResolvers();
  }
}

export function createHealthService(serving: ServingState, interceptor: Interceptor): BoundService {
  const response = (): HealthCheckResponse => ({
    status: serving.isServing
      ? HealthCheckResponse_ServingStatus.SERVING
      : HealthCheckResponse_ServingStatus.NOT_SERVING,
  });
  return bindService(HealthDefinition, {
    check: interceptor.unary(path("Check"), async ({ service }) => {
      if (service !== "") throw new ServerError(Status.NOT_FOUND, "unknown service");
      return response();
    }),
    watch: interceptor.stream(path("Watch"), async function* ({ service }, { signal }) {
      const aborted = Promise.withResolvers<void>();
      signal.addEventListener("abort", () => aborted.resolve());
      if (service !== "") yield { status: HealthCheckResponse_ServingStatus.SERVICE_UNKNOWN };
      while (!signal.aborted) {
        if (service === "") yield response();
        await Promise.race([service === "" ? serving.changed : aborted.promise, aborted.promise]);
      }
      throw new CancelledError();
    }),
  });
}
