// The gRPC libraries under test, and how to build and run their programs.
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { repositoryRoot } from "../../support/paths.ts";
import type { Launch } from "./outcomes.ts";
import { cacheFolder, firstMissing, pythonWith, run, sources } from "./prepare.ts";

export interface Language {
  readonly name: string;
  readonly implementation: string;
  /** Returns the missing prerequisite, if any. */
  missing(): string | undefined;
  /** Downloads and builds the program, and returns how to run it. Throws on failure. */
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
