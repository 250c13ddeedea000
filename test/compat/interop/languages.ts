// The languages whose gRPC libraries interop drives: how each is found, prepared and run.
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { repositoryRoot } from "../../support/paths.ts";
import type { Launch } from "./outcomes.ts";
import { cacheFolder, firstMissing, pythonWith, run, sources } from "./prepare.ts";

export interface Language {
  readonly name: string;
  /** The gRPC implementation that is tried. */
  readonly implementation: string;
  /** What is missing on this machine, if anything. */
  missing(): string | undefined;
  /** Fetches and builds; throws when that fails. Returns how to run the program. */
  prepare(): Launch;
}

const protoFolder = join(repositoryRoot, "proto", "etcd");
const protoFiles = ["authpb/auth.proto", "mvccpb/kv.proto", "etcdserverpb/rpc.proto"];

const python: Language = {
  name: "python",
  implementation: "grpcio",
  missing: () => firstMissing("python3"),
  prepare() {
    const folder = cacheFolder("python");
    const program = pythonWith("python");
    const generated = join(folder, "generated");
    mkdirSync(generated, { recursive: true });
    const outputs = [`--python_out=${generated}`, `--grpc_python_out=${generated}`];
    run(program, ["-m", "grpc_tools.protoc", "-I", protoFolder, ...outputs, ...protoFiles], protoFolder);
    return { program, args: [join(sources, "python", "interop.py")], env: { PYTHONPATH: generated } };
  },
};

const java: Language = {
  name: "java",
  implementation: "grpc-java, netty",
  missing: () => firstMissing("java", "mvn"),
  prepare() {
    const folder = cacheFolder("java");
    const properties = [`-Dproto.folder=${protoFolder}`, `-Dbuild.folder=${folder}`];
    run("mvn", ["--quiet", "--batch-mode", ...properties, "package"], join(sources, "java"));
    return {
      program: "java",
      args: ["-cp", `${join(folder, "interop.jar")}:${join(folder, "lib")}/*`, "Interop"],
      env: {},
    };
  },
};

export const languages: readonly Language[] = [python, java];
