// Lists `init` in help and completion. It starts a member, so main.ts runs it with the server's flags.
import type { Command } from "../client/command.ts";
import { badArguments } from "../client/command-error.ts";

export const init: Command = {
  name: "init",
  summary: "Creates a cluster with mutual TLS and RBAC, and runs its first member",
  details:
    "Accepts the flags of `quorate serve`. Creates the CAs and certificates in --pki-dir, and the root user. " +
    "On a terminal, prints a join command and the recovery key; a script uses `token create` and `cert create-recovery-key`. " +
    "A single member that has run in plaintext keeps its data. Run the same command to restart the member.",
  isStandalone: true,
  async run() {
    throw badArguments("init must be the first argument and cannot be abbreviated: quorate init [flags]");
  },
};

export const commands: readonly Command[] = [init];
