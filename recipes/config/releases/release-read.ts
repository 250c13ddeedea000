// Reads one release, for a caller or for another configuration. Neither may see a secret by accident.
import { type CallOptions, QuorateError } from "../../../sdk/index.ts";
import { type ConfigTree, maskSecrets, pathText } from "../../config/config-tree.ts";
import { findMoved, reveal } from "./known-secrets.ts";
import type { Publisher } from "./publisher.ts";
import { defectOf, type SourceRelease } from "./release-copy.ts";
import { issueOf, secretsOf } from "./release-draft.ts";
import { encryptedPaths } from "./release-secrets.ts";
import { type DraftSnapshot, infoIn, stableVersionOf } from "./release-snapshot.ts";
import type { Release } from "./release-types.ts";

type SecretFormat = "masked" | "encrypted" | "decrypted";

interface ReadOptions extends CallOptions {
  readonly version?: number | undefined;
  readonly secretFormat?: SecretFormat | undefined;
}

export function readRelease(publisher: Publisher, options: ReadOptions): Promise<Release | undefined> {
  return publisher.withStore(options, async (store) => {
    const snapshot = await store.readForDraft();
    const found = await store.release(options.version ?? stableVersionOf(snapshot));
    if (found === undefined) return undefined;
    const stored = found.release.values;
    const values = await formatSecrets(publisher, snapshot, stored, options.secretFormat ?? "masked");
    return { ...infoIn(snapshot, found.info), secrets: encryptedPaths(stored).map(pathText), values };
  });
}

async function formatSecrets(
  publisher: Publisher,
  snapshot: DraftSnapshot,
  stored: ConfigTree,
  format: SecretFormat,
): Promise<ConfigTree> {
  switch (format) {
    case "encrypted":
      return stored;
    case "masked":
      return maskSecrets(stored, secretsOf(snapshot, [stored])) as ConfigTree;
    case "decrypted": {
      const { tree, locked, problems } = await publisher.keyring.decrypt(stored);
      publisher.throwIfIssues("decrypt", [...locked, ...problems].map(issueOf));
      return tree;
    }
  }
}

/** Reads the release `version`, or else the stable one, with all that its configuration knows about secrets. */
export function readSourceRelease(
  publisher: Publisher,
  version: number | undefined,
  options: CallOptions,
): Promise<SourceRelease> {
  const { keyring } = publisher;
  return publisher.withStore(options, async (store) => {
    const snapshot = await store.readForDraft();
    const { stable } = snapshot.current;
    const wanted = version ?? stable?.version;
    if (wanted === undefined) {
      const cause = "the source has no stable release; check its name, namespace and context";
      throw new QuorateError("NOT_FOUND", `failed to read ${keyring.absoluteName}: ${cause}`);
    }
    const { release, info } = await store.requireRelease(wanted);
    const { values } = release;
    const known = await reveal(keyring, snapshot.secrets);
    const secrets = secretsOf(snapshot, [values]);
    // An earlier release may have, in plain text, what has since become a secret at another path.
    for (const { path } of findMoved(values, stable?.values ?? {}, known)) secrets.add(path);
    return { keyring, info, defect: defectOf(snapshot, infoIn(snapshot, info)), values, secrets, known };
  });
}
