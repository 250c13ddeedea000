// Tells the operator what `snapshot restore` has restored, and how to start the member.
import { join } from "node:path";
import { shellQuote } from "../../../lib/text/shell-quote.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { defaultPeerUrls } from "../../../server/core/replica/membership/peer-urls.ts";
import { dataFiles } from "../../../server/lib/data-files.ts";
import type { RestoreOptions, RestoreResult } from "../../../server/lifecycle/bootstrap/restore.ts";
import { PkiDir } from "../../../server/pki/pki-dir.ts";
import { caDirOf } from "../../../server/pki/pki-paths.ts";
import { recoveryKeyIdOf } from "../../../server/pki/recovery.ts";
import type { CommandContext } from "../client/context.ts";
import { programName } from "../program-name.ts";

import { isInstalledDir, memberPkiDirOf, pkiDirBeside } from "./restore-dirs.ts";

export async function printNextSteps(
  context: CommandContext,
  member: RestoreOptions["member"],
  result: RestoreResult,
  hasRestoredCas: boolean,
): Promise<void> {
  const { alarmCount, revokedLeaseCount, keptLeaseCount, record } = result;
  for (const line of describeUsers(result)) context.warn(line);
  if (alarmCount > 0) context.warn("The alarms in the snapshot were not restored.");
  if (record !== undefined) {
    if (revokedLeaseCount + keptLeaseCount > 0) {
      context.warn(`Leases: ${revokedLeaseCount} revoked as sessions, with their keys; ${keptLeaseCount} kept.`);
    }
    if (record.waitMs > 0) {
      context.warn(
        `The first start waits ${Math.ceil(record.waitMs / 1000)} s, until the locks of the old cluster have expired ` +
          "(--max-session-ttl).",
      );
    }
    if (record.lineageId === 0)
      context.warn(
        "The snapshot does not identify its cluster. Make sure that it has stopped, and restart its SDK clients.",
      );
    const { findListening, stillRunning } = await import("../../../server/lifecycle/bootstrap/restore-fence.ts");
    const running = await findListening(record.oldPeerUrls, systemClock);
    if (running.length > 0) context.warn(`Warning: the member will not start while ${stillRunning(running)}.`);
  }
  if (!hasRestoredCas && context.io.environment["QUORATE_SHARED_CA_DIR"])
    return context.warn("Start the members as usual. They keep the shared CAs.");
  const pkiDir = memberPkiDirOf(context, member.dataDir);
  if (result.sealedCas !== undefined && !new PkiDir(pkiDir).canSign) {
    context.warn(
      "The snapshot contains the CAs. Unless you have replaced them since, " +
        `delete ${join(member.dataDir, dataFiles.member.name)} and restore with --recovery-key-file to keep them.`,
    );
  }
  if (new PkiDir(pkiDir).canSign) context.warn(describeCas(pkiDir, result.sealedCas, hasRestoredCas));
  for (const line of startInstructions(member, record?.oldPeerUrls ?? [], pkiDir)) context.warn(line);
}

/** Says whom the member will trust. Only the operator knows whether the snapshot's CAs have since been replaced. */
function describeCas(pkiDir: string, sealedCas: string | undefined, hasRestoredCas: boolean): string {
  const kept = `The member keeps the CAs in ${pkiDir}`;
  if (sealedCas === undefined) return `${kept}.`;
  if (recoveryKeyIdOf(sealedCas, new PkiDir(pkiDir)) === undefined)
    return `${kept}, which differ from those of the snapshot.`;
  const origin = hasRestoredCas
    ? `Restored the CAs of the snapshot into ${pkiDir}, so the certificates that they issued are valid.`
    : `${kept}, which are those of the snapshot.`;
  return (
    `${origin} If you have replaced the CAs since the snapshot, this trusts the old keys again: delete that ` +
    "directory, and get the current CAs from a member or from a later snapshot before the first start."
  );
}

/** A restore also undoes revocations, so the operator has to see who has access again. */
function describeUsers({ isAuthEnabled, users }: RestoreResult): string[] {
  if (users.length === 0) return [];
  // A name may contain line breaks or terminal escape sequences.
  const quoted = (name: string): string => (/^[\p{L}\p{N}_.@:/-]+$/u.test(name) ? name : JSON.stringify(name));
  return [
    `Authentication is ${isAuthEnabled ? "enabled" : "disabled"}. These users were restored, with the passwords and ` +
      "permissions that they had in the snapshot:",
    ...users.map(({ name, roles }) => `  ${quoted(name)} (roles: ${roles.map(quoted).join(", ") || "none"})`),
    "Repeat every later deletion of a user, password change and revocation.",
  ];
}

/** A snapshot does not record whether its cluster managed its certificates, but https peer URLs suggest it. */
function startInstructions(member: RestoreOptions["member"], oldPeerUrls: readonly string[], pkiDir: string): string[] {
  const { name, dataDir, walDir, initialAdvertisePeerUrls: peerUrls } = member;
  const command = (words: string, urlFlags: { readonly [flag: string]: string }): string =>
    Object.entries({
      // `init` names a member after its address, and `install` has its own default directory.
      ...(!(words.includes("init") && name === "default") && { name }),
      ...(!words.includes("install") && { "data-dir": dataDir }),
      ...(walDir && { "wal-dir": walDir }),
      ...urlFlags,
    }).reduce((text, [flagName, value]) => `${text} --${flagName} ${shellQuote(value)}`, `  ${programName()}${words}`);
  const isHttps = (url: string): boolean => url.startsWith("https:");
  const advertised = { "initial-advertise-peer-urls": peerUrls.join() };
  if (new PkiDir(pkiDir).canSign) {
    const flags = {
      ...(pkiDir !== pkiDirBeside(dataDir) && { "pki-dir": pkiDir }),
      ...(peerUrls.every(isHttps) && advertised),
    };
    return [
      "Start the member, with its other flags:",
      command(isInstalledDir(dataDir) ? " install init" : " init", flags),
    ];
  }
  if ([...peerUrls, ...oldPeerUrls].some(isHttps)) {
    return [
      `Start the member with \`init\` if the cluster was created with it. First copy the backup of its CAs to ` +
        `${caDirOf(pkiDir)}; otherwise every client needs a new certificate:`,
      command(" init", peerUrls.every(isHttps) ? advertised : {}),
      "With --shared-ca-dir or your own certificates, leave out `init` and add the member's usual TLS, listen and advertise flags.",
    ];
  }
  const [, host, port] = /^http:\/\/(.+):(\d+)$/.exec(peerUrls[0] ?? "") ?? [];
  // A listen URL needs an IP address or localhost.
  const listenHost = host !== undefined && /^(localhost|[\d.]+|\[.*\])$/.test(host) ? host : "0.0.0.0";
  const urlFlags = {
    "listen-peer-urls": `http://${listenHost}:${port}`,
    ...advertised,
    "listen-client-urls": `http://${listenHost}:2379`,
    "advertise-client-urls": `http://${host}:2379`,
  };
  const isDefault = host === undefined || peerUrls.join() === defaultPeerUrls;
  return ["Start the member with its usual flags, for example:", command("", isDefault ? {} : urlFlags)];
}
