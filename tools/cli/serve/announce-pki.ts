// What a member with managed certificates tells the operator once it is ready.
import { fstatSync } from "node:fs";
import { resolve } from "node:path";
import { shellQuote } from "../../../lib/text/shell-quote.ts";
import { joinSettingsOf } from "../../../server/backup/join-settings.ts";
import type { MemberConfig } from "../../../server/config.ts";
import { linkPkiDir } from "../credentials/local-credentials.ts";
import { programName } from "../program-name.ts";
import { backupFlags } from "./backup-flags.ts";

/**
 * Makes the member's credentials the default of client commands. Returns how to invoke them and, after an
 * initialization, the text to print.
 */
export async function announcePki(
  config: MemberConfig,
  joinToken: string | undefined,
): Promise<{ readonly clientCommand: string; readonly banner: string | undefined }> {
  const [dir, program] = [resolve(config.pki?.dir ?? ""), programName()];
  const clientCommand = linkPkiDir(dir, process.env) ? program : `${program} --pki-dir=${shellQuote(dir)}`;
  if (joinToken === undefined) return { clientCommand, banner: undefined };
  if (isJournal()) return { clientCommand, banner: "Initialized the cluster, with mutual TLS and RBAC.\n" };
  const text = await announceRecoveryKey(dir, clientCommand);
  return { clientCommand, banner: `${initializedText(config, joinToken, program, clientCommand)}${text}\n\n` };
}

/** Returns the text to print. A failure is part of that text, because the member is already running. */
async function announceRecoveryKey(dir: string, clientCommand: string): Promise<string> {
  // Imported lazily, because it depends on the SDK.
  const { describeRecoveryKey, ensureRecoveryKey } = await import("../credentials/certificates.ts");
  // A member's redirected output is usually a log. Unlike the token, the key never expires and cannot be revoked.
  if (process.stdout.isTTY) return (await ensureRecoveryKey(dir)).text;
  const command = `${clientCommand} cert create-recovery-key`;
  const advice = "No recovery key was created, because stdout is not a terminal. Backups lack the CAs until you run:";
  try {
    return (await describeRecoveryKey(dir)) ?? `${advice}\n\n  ${command}`;
  } catch (error) {
    return `failed to check the recovery key: ${(error as Error).message}; if you have none, run \`${command}\``;
  }
}

/** Whether stdout is the journal of systemd, where `install` gives the instructions. The variable alone may be inherited. */
function isJournal(): boolean {
  const stream = process.env["JOURNAL_STREAM"];
  if (stream === undefined) return false;
  const { dev, ino } = fstatSync(1, { bigint: true });
  return stream === `${dev}:${ino}`;
}

/** The output of `quorate init`. The token makes its reader root, so only a terminal gets it. */
function initializedText(config: MemberConfig, token: string, program: string, client: string): string {
  const urls = shellQuote(config.initialAdvertisePeerUrls.join());
  const command = `${program} --join ${urls} --token ${token}${backupFlags(joinSettingsOf(config.backup))}`;
  const joining = process.stdout.isTTY
    ? `To add a member, run this on its machine within 24 hours:\n\n  ${command}`
    : `To add a member, get its join command with:\n\n  ${client} token create`;
  return `
Initialized the cluster, with mutual TLS and RBAC. ${joining}

On this machine, client commands authenticate as root:

  ${client} member list
  ${client} token create      # a new join command
  ${client} app create NAME   # the credentials of an application

`;
}
