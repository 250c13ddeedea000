// Finds the application that a module belongs to. NestJS does not inject it, but only its `close` runs the shutdown hooks
// and closes WebSocket gateways and connected microservices.

import { type ModulesContainer, NestApplicationContext } from "@nestjs/core";
import { QuorateError } from "../everything.ts";

/** The protected members that HTTP applications, microservices and standalone applications share. */
interface Application {
  readonly container: { getModules(): ModulesContainer };
  callBootstrapHook(): Promise<void>;
  close(signal?: string): Promise<void>;
}

const applications = new WeakMap<ModulesContainer, Application>();
let isRecording = false;

/** Records each application that starts from now on. Idempotent. */
export function recordApplications(): void {
  if (isRecording) return;
  isRecording = true;
  const prototype = NestApplicationContext.prototype as unknown as Application;
  const { callBootstrapHook } = prototype;
  prototype.callBootstrapHook = function (this: Application) {
    applications.set(this.container.getModules(), this);
    return callBootstrapHook.call(this);
  };
}

/** Returns the application whose bootstrap hooks are running. */
export function applicationOf(modules: ModulesContainer): Pick<Application, "close"> {
  const application = applications.get(modules);
  if (application !== undefined) return application;
  throw new QuorateError(
    "UNIMPLEMENTED",
    "failed to find the NestJS application: this version of NestJS is not supported, or @nestjs/core is installed twice",
  );
}
