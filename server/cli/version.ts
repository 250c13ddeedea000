// The output of `--version`.
import { arch, platform } from "node:process";
import { currentFormat } from "../datadir/identity.ts";
import { supportedFeatureVersions } from "../state/feature-version.ts";
import { gitSha, productVersion } from "../version.ts";

/** One `Name: value` per line, as in etcd. */
export function versionText(apiVersion: string): string {
  return [
    `Quorate Version: ${productVersion}`,
    `etcd Version: ${apiVersion}`,
    `Git SHA: ${gitSha()}`,
    `Feature Versions: ${supportedFeatureVersions.min} to ${supportedFeatureVersions.max}`,
    `Storage Schema Version: ${currentFormat}`,
    `Node.js Version: ${process.version}`,
    `OS/Arch: ${platform}/${arch}`,
    "",
  ].join("\n");
}
