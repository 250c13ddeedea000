// Finds the application that a module belongs to. NestJS does not inject it, but only its `close` runs the shutdown hooks
// and closes WebSocket gateways and connected microservices.

import { type ModulesContainer, NestApplicationContext } from "@nestjs/core";
import { QuorateError } from "../everything.ts";

/** The protected members that HTTP applications, microservices and standalone applications share. */
interface Application {
  readonly container: { getModules(): ModulesContainer };
  callInitHook(): Promise<void>;
  callBootstrapHook(): Promise<void>;
  close(signal?: string): Promise<void>;
}

/** An application whose startup hooks have begun. */
interface Started {
  readonly application: Pick<Application, "close">;
  /** Resolves when those hooks have finished, or one has failed. */
  readonly hooksEnded: Promise<void>;
  endHooks(): void;
}

const applications = new WeakMap<ModulesContainer, Started>();
let isRecording = false;

/** Records each application that starts from now on. Idempotent. */
export function recordApplications(): void {
  if (isRecording) return;
  isRecording = true;
  const prototype = NestApplicationContext.prototype as unknown as Application;
  const { callInitHook, callBootstrapHook } = prototype;
  prototype.callInitHook = function (this: Application) {
    let endHooks!: () => void;
    const hooksEnded = new Promise<void>((resolve) => (endHooks = resolve));
    applications.set(this.container.getModules(), { application: this, hooksEnded, endHooks });
    const called = callInitHook.call(this);
    called.catch(endHooks);
    return called;
  };
  prototype.callBootstrapHook = function (this: Application) {
    return callBootstrapHook.call(this).finally(applications.get(this.container.getModules())?.endHooks);
  };
}

/** Returns the application once its startup hooks have ended, or `undefined` at once if they have not begun. */
export async function startedApplication(modules: ModulesContainer): Promise<Started["application"] | undefined> {
  const started = applications.get(modules);
  await started?.hooksEnded;
  return started?.application;
}

/** Checks that the application whose bootstrap hooks are running has been recorded. */
export function checkRecorded(modules: ModulesContainer): void {
  if (applications.has(modules)) return;
  throw new QuorateError(
    "UNIMPLEMENTED",
    "failed to find the NestJS application: this version of NestJS is not supported, or @nestjs/core is installed twice",
  );
}
