// Entry point of `quorate-client/nestjs`. Values are imported only through `everything.ts`, which the CommonJS build replaces
// with the main bundle, so that each class, and therefore each injection token, exists once.

/** @module quorate-client/nestjs */

export { ClusterCron, currentLock, InjectFetch, QUORATE_FETCH, WithLock } from "./decorators.ts";
export { QuorateModule, type QuorateModuleAsyncOptions } from "./module.ts";
