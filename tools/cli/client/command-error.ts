// Errors that end a client command with a message on stderr and an exit status.

/**
 * etcdctl's exit statuses. `unsupported`: invalid flag value or output format. `interrupted`: the server canceled a
 * watch. Statuses 7 to 10 belong to `config`, `undo` and `app apply`, which etcdctl does not have.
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
  differs: 10,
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

/** Ends a command that can be run again. It is reported with the message and the exit status of its cause. */
export class UnfinishedError extends Error {
  override readonly name = "UnfinishedError";
  /** Whether the command may have made a part of its changes. */
  readonly hasChanged: boolean;

  /** @param message Without the cause, such as `failed to create shop`. */
  constructor(message: string, hasChanged: boolean, cause: unknown) {
    super(message, { cause });
    this.hasChanged = hasChanged;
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
