// Updates the certificate files and the context file of an application, which several processes may share.
import { constants } from "node:fs";
import { access, lstat, stat, statfs } from "node:fs/promises";
import { dirname } from "node:path";
import { replaceFile } from "../../lib/files/atomic-file.ts";

/** The `statfs` type of Linux's overlayfs, which holds the writable layer of a container. */
const overlayFileSystem = 0x794c7630;

export const isInContainerLayer = async (path: string): Promise<boolean> =>
  (await statfs(path)).type === overlayFileSystem;

/** @throws Error if the changes of a file end with its container. */
export async function checkOnVolume(path: string): Promise<void> {
  if (await isInContainerLayer(path))
    throw new Error(`${path} is not on a volume, so a new container starts with the original`);
}

/** Keeps the mode and the owner. @throws Error if this process must not or cannot replace the file at a real path. */
export async function replaceCredentialFile(path: string, text: string): Promise<void> {
  await access(path, constants.W_OK);
  // The owner of a directory could replace its entry with a link, and so redirect a write by root.
  for (let dir = dirname(path); process.geteuid?.() === 0 && dir !== dirname(dir); dir = dirname(dir)) {
    if (process.permission?.has("fs.read", dir) === false) {
      const remedy = "run it as another user, or grant --allow-fs-read for every directory above the file";
      throw new Error(`this process is root, and may not check who owns ${dir}; ${remedy}`);
    }
    if ((await lstat(dir)).uid !== 0) throw new Error(`this process is root, and ${dir} belongs to another user`);
  }
  const { mode, uid, gid } = await stat(path);
  await replaceFile(path, text, { mode: mode & 0o777, owner: { uid, gid }, isShared: true });
}
