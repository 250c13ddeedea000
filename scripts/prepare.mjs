// Starts build.ts, which describes the arguments. This file is JavaScript for two cases in which Node.js would reject that
// one: it is too old, or a package manager has cloned the repository below a directory named node_modules.
import "./check-node.cjs";
import { readFileSync } from "node:fs";
import module from "node:module";

const scripts = new URL(".", import.meta.url).href;
if (scripts.includes("/node_modules/")) {
  module.registerHooks({
    load(url, context, next) {
      if (!url.startsWith(scripts) || !url.endsWith(".ts")) return next(url, context);
      const source = module.stripTypeScriptTypes(readFileSync(new URL(url), "utf8"));
      return { format: "module", source, shortCircuit: true };
    },
  });
}
// An old Node.js cannot parse a top-level await. A rejection still ends the process with status 1.
void import("./build.ts");
