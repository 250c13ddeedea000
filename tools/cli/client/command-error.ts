// Errors that end a client command with a message on stderr and an exit status.

/**
 * etcdctl's exit statuses. `unsupported`: invalid flag value or output format. `interrupted`: the server canceled a
 * watch. Statuses 7 to 9 belong to `config` and `undo`, which etcdctl does not have.
 */
export const exitStatus = {
  error: 1,
  badConnection: 2,
  invalidInput: 3,
  unsupported: 4,
  interrupted: 5,
  io: 6,
  conflict: 7,
  rolledBack: 8,
  unfinished: 9,
  /** `EX_TEMPFAIL` of sysexits.h, so that a script can tell it from the failures of a command under the lock. */
  lockHeld: 75,
  badArguments: 128,
} as const;

/** Ends a command with an error message and an exit status. */
export class CommandError extends Error {
  override readonly name = "CommandError";
  readonly status: number;

  constructor(message: string, status: number = exitStatus.error, options?: { readonly cause?: unknown }) {
    super(message, options);
    this.status = status;
  }
}

/** Creates the error for invalid command-line arguments (exit status 128). */
export const badArguments = (message: string): CommandError => new CommandError(message, exitStatus.badArguments);

export const invalidInput = (message: string): CommandError => new CommandError(message, exitStatus.invalidInput);

/** Ends a command with an exit status but no message, because the command has already printed its errors. */
export class SilentExit extends Error {
  override readonly name = "SilentExit";
  readonly status: number;

  constructor(status: number) {
    super(`exit status ${status}`);
    this.status = status;
  }
}
