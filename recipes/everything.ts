// Entry point of `import "quorate"`: the SDK and the recipes, without the server. Duplicate export names fail to
// compile, so each name means the same here as in `quorate/sdk` and `quorate/recipes`.
export * from "../sdk/index.ts";
export * from "./index.ts";
