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

/** The progress of an application's startup hooks. */
interface Startup {
  /** Set when the hooks begin. */
  application?: Pick<Application, "close">;
  /** Resolves when the hooks have finished, or one has failed. */
  readonly hooksEnded: Promise<void>;
  endHooks(): void;
}

const startups = new WeakMap<ModulesContainer, Startup>();
let isRecording = false;

/** Records each application that starts from now on. Idempotent. */
export function recordApplications(): void {
  if (isRecording) return;
  isRecording = true;
  const prototype = NestApplicationContext.prototype as unknown as Application;
  const { callInitHook, callBootstrapHook } = prototype;
  prototype.callInitHook = function (this: Application) {
    const startup = startupOf(this.container.getModules());
    startup.application = this;
    const called = callInitHook.call(this);
    called.catch(startup.endHooks);
    return called;
  };
  prototype.callBootstrapHook = function (this: Application) {
    return callBootstrapHook.call(this).finally(startupOf(this.container.getModules()).endHooks);
  };
}

/** Returns the startup of the application that has these modules, even if it has not been created yet. */
export function startupOf(modules: ModulesContainer): Startup {
  let startup = startups.get(modules);
  if (startup === undefined) {
    let endHooks!: () => void;
    const hooksEnded = new Promise<void>((resolve) => (endHooks = resolve));
    startup = { hooksEnded, endHooks };
    startups.set(modules, startup);
  }
  return startup;
}

/** Checks that the application whose bootstrap hooks are running has been recorded. */
export function checkRecorded(modules: ModulesContainer): void {
  if (startupOf(modules).application !== undefined) return;
  throw new QuorateError(
    "UNIMPLEMENTED",
    "failed to find the NestJS application: this version of NestJS is not supported, or @nestjs/core is installed twice",
  );
}
