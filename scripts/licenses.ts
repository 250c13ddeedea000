// The notices for the third-party code in a bundle.
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { readManifest, root } from "./paths.ts";

/** The source of those definitions, @grpc/grpc-js-xds, has no license files for them. */
export const envoyNotice =
  "This program contains protocol definitions of Envoy, xDS, protoc-gen-validate and Google APIs (Apache-2.0).\n";

/** @bufbuild/protobuf has no license file for the terms in the header of this file. */
const varintFile = "node_modules/@bufbuild/protobuf/dist/esm/wire/varint.js";

function varintNotice(): string {
  const header = /^(?:\/\/.*\n)+/.exec(readFileSync(join(root, varintFile), "utf8"))?.[0] ?? "";
  if (!header.includes("Redistribution"))
    throw new Error(`failed to read the terms of ${varintFile}: its header does not have them; update licenses.ts`);
  return `This program contains varint.js of @bufbuild/protobuf.\n\n${header.replace(/^\/\/ ?/gm, "")}`;
}

function packageNotice(home: string): string {
  const { name, version, license, author = "not stated" } = readManifest(home);
  const terms = readdirSync(home)
    .filter((entry) => /^(licen[cs]e|notice|copyrightnotice)/i.test(entry))
    .map((file) => `\n${readFileSync(join(home, file), "utf8")}`);
  if (terms.length === 0)
    terms.push(
      `\nThe package has no license file. Its author is ${typeof author === "string" ? author : author.name}.\n`,
    );
  return `This program contains ${name} ${version} (${license}).\n${terms.join("")}`;
}

/** Returns the licenses and notices of each package that contains one of `files`, which are relative to the repository. */
export function licenseNotice(files: readonly string[]): string {
  const homes = new Set(files.flatMap((file) => /^.*node_modules\/(@[^/]+\/)?[^/]+/.exec(file)?.[0] ?? []));
  const notices = [...homes].sort().map((home) => packageNotice(join(root, home)));
  return [...notices, ...(files.includes(varintFile) ? [varintNotice()] : [])].join("\n");
}
