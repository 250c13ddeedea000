/** Base class of errors that callers tell apart by a code. */
export class CodedError<Code> extends Error {
  readonly code: Code;

  constructor(code: Code, message: string = String(code), options?: ErrorOptions) {
    super(message, options);
    this.code = code;
  }
}
