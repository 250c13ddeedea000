// Entry point of `quorate-client`: the SDK and the recipes. Duplicate export names fail to compile.

/** @module quorate-client */

export * from "../sdk/index.ts";
export * from "./index.ts";
