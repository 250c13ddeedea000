import { join } from "node:path";
import { repositoryRoot } from "./paths.ts";
import { mustRun } from "./process.ts";

/** Returns the path of a program from scripts/get-program, which installs it if necessary. */
export const getProgram = async (name: "helm" | "kube-apiserver" | "traefik" | "weed"): Promise<string> =>
  join((await mustRun(join(repositoryRoot, "scripts/get-program"), [name])).stdout.trim(), name);
