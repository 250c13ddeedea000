// A reference model of authorization. It tracks the auth commands in the log and decides whether a simple write was
// permitted at its log position. Every member must reach the same decision, also on replay.

import type { ByteString } from "../../../lib/bytes/byte-string.ts";
import type { Principal } from "../../../server/core/state/auth/auth-command.ts";
import { rootName } from "../../../server/core/state/auth/auth-store.ts";
import type { Permission } from "../../../server/core/state/auth/user-role-codec.ts";
import type { Command } from "../../../server/core/state/command.ts";
import type { KeyRange } from "../../../server/core/state/key-range.ts";

const isIn = (key: ByteString, range: KeyRange): boolean =>
  range.kind === "key" ? key === range.key : key >= range.from && (range.to === undefined || key < range.to);

export class AuthModel {
  readonly #roles = new Map<ByteString, Map<string, Permission>>();
  readonly #users = new Map<ByteString, Set<ByteString>>();
  #isEnabled = false;

  /** Records a successful auth command. Must be called in log order. */
  follow(command: Command): void {
    switch (command.kind) {
      case "auth-enable":
      case "auth-disable":
        this.#isEnabled = command.kind === "auth-enable";
        return;
      case "user-add":
        this.#users.set(command.name, new Set());
        return;
      case "user-grant-role":
        this.#users.get(command.name)?.add(command.role);
        return;
      case "user-revoke-role":
        this.#users.get(command.name)?.delete(command.role);
        return;
      case "role-add":
        this.#roles.set(command.name, new Map());
        return;
      case "role-grant-permission":
        this.#roles.get(command.name)?.set(JSON.stringify(command.permission.range), command.permission);
        return;
      case "role-revoke-permission":
        this.#roles.get(command.name)?.delete(JSON.stringify(command.range));
        return;
      default:
    }
  }

  /** Whether the principal may run the command now. Undefined for commands that the model does not cover. */
  allows(command: Command, author: Principal): boolean | undefined {
    // A command proposed while auth was disabled has no principal, so the client must retry it.
    if (command.kind !== "put" || command.lease !== 0n || command.wantsPrevious) return undefined;
    if (!this.#isEnabled) return true;
    if (author === undefined) return false;
    const own = this.#users.get(author);
    if (own === undefined) return false;
    if (own.has(rootName)) return true;
    return [...own].some((role) =>
      [...(this.#roles.get(role)?.values() ?? [])].some(
        ({ type, range }) => type !== "read" && isIn(command.key, range),
      ),
    );
  }
}
