// An incremental JSON scanner that splits a request body into top-level values and validates their syntax. Error
// messages match Go's encoding/json, as etcd returns them. Input is Latin-1: one character per byte.
import { goQuote } from "../../../lib/text/go-text.ts";

/** Malformed JSON, or JSON that does not match the message type. The message is sent to the client. */
export class JsonError extends Error {
  override readonly name = "JsonError";
}

/** Maximum nesting of arrays and objects. */
const maxDepth = 10_000;

/** The scanner's state. */
type Expected =
  | "value"
  | "first-element"
  | "first-key"
  | "key"
  | "colon"
  | "after-member"
  | "after-element"
  | "string"
  | "escape"
  | "hexadecimal"
  | "literal"
  | "minus"
  | "zero"
  | "digits"
  | "point"
  | "fraction"
  | "exponent"
  | "exponent-sign"
  | "exponent-digits";

const literals: { readonly [first: string]: string } = { t: "true", f: "false", n: "null" };
const escapes = new Set('"\\/bfnrt');
// biome-ignore lint/suspicious/noControlCharactersInRegex: they may not stand in a string
const ordinaryText = /[^"\\\u0000-\u001f]+/y;
const spaces = /[ \t\r\n]+/y;

const isDigit = (character: string): boolean => character >= "0" && character <= "9";
const isExponent = (character: string): boolean => character === "e" || character === "E";

export class JsonValues {
  #expected: Expected = "value";
  /** Stack of open containers: true for an object, false for an array. */
  readonly #open: boolean[] = [];
  #isKey = false;
  #literal = "";
  /** The number of characters matched in a literal, or of hexadecimal digits remaining in a `\u` escape. */
  #count = 0;
  /** Earlier chunks of the current value. Undefined between values. */
  #begun: string[] | undefined;
  #fault: JsonError | undefined;

  /** Whether the input so far ends inside a value. */
  get hasBegun(): boolean {
    return this.#begun !== undefined;
  }

  /**
   * Scans the next chunk and returns the values that it completes, without surrounding whitespace.
   *
   * @throws JsonError on a syntax error. If the chunk also completes a value, the error is deferred to the next call.
   */
  push(chunk: string): string[] {
    if (this.#fault !== undefined) throw this.#fault;
    const values: string[] = [];
    try {
      this.#split(chunk, values);
    } catch (error) {
      if (values.length === 0 || !(error instanceof JsonError)) throw error;
      this.#fault = error;
    }
    return values;
  }

  #split(chunk: string, values: string[]): void {
    let start = 0;
    for (let at = 0; at < chunk.length;) {
      if (this.#begun === undefined) {
        at = skip(spaces, chunk, at);
        if (at === chunk.length) return;
        start = at;
        this.#begun = [];
      }
      const next = this.#read(chunk, at);
      if (next > at) at = next;
      // A number ends without consuming the next character, so a value can be complete although `at` did not advance.
      if (this.#isComplete) {
        values.push(this.#take(chunk.slice(start, at)));
        start = at;
      }
    }
    this.#begun?.push(chunk.slice(start));
  }

  /**
   * Marks the end of the body, and returns a trailing top-level number, which has no terminator.
   *
   * @throws JsonError if the body ends inside a value.
   */
  end(): string | undefined {
    if (this.#fault !== undefined) throw this.#fault;
    if (this.#begun === undefined) return undefined;
    const isNumber = ["zero", "digits", "fraction", "exponent-digits"].includes(this.#expected);
    if (!isNumber || this.#open.length > 0) throw new JsonError("unexpected EOF");
    return this.#take("");
  }

  get #isComplete(): boolean {
    return this.#expected === "after-element" && this.#open.length === 0;
  }

  #take(last: string): string {
    const value = [...(this.#begun ?? []), last].join("");
    this.#begun = undefined;
    this.#expected = "value";
    return value;
  }

  /** Consumes input in the current state and returns the new offset, which may be unchanged. */
  #read(chunk: string, at: number): number {
    const character = chunk[at] as string;
    switch (this.#expected) {
      case "string":
        return this.#readString(chunk, at);
      case "escape":
        if (character === "u") {
          this.#expected = "hexadecimal";
          this.#count = 4;
        } else if (escapes.has(character)) this.#expected = "string";
        else throw invalid(character, "in string escape code");
        return at + 1;
      case "hexadecimal":
        if (!/[0-9a-fA-F]/.test(character)) throw invalid(character, "in \\u hexadecimal character escape");
        if (--this.#count === 0) this.#expected = "string";
        return at + 1;
      case "literal": {
        const expected = this.#literal[this.#count++] as string;
        if (character !== expected) {
          throw invalid(character, `in literal ${this.#literal} (expecting ${quote(expected)})`);
        }
        if (this.#count === this.#literal.length) this.#endValue();
        return at + 1;
      }
      case "minus":
      case "zero":
      case "digits":
      case "point":
      case "fraction":
      case "exponent":
      case "exponent-sign":
      case "exponent-digits":
        return this.#readNumber(character, at);
      default: {
        const next = skip(spaces, chunk, at);
        if (next < chunk.length) this.#begin(chunk[next] as string);
        return Math.min(next + 1, chunk.length);
      }
    }
  }

  /** Handles a structural character or the first character of a value. */
  #begin(character: string): void {
    switch (this.#expected) {
      case "first-element":
        if (character === "]") this.#close();
        else this.#beginValue(character);
        return;
      case "first-key":
        if (character === "}") this.#close();
        else this.#beginKey(character);
        return;
      case "key":
        this.#beginKey(character);
        return;
      case "colon":
        if (character !== ":") throw invalid(character, "after object key");
        this.#expected = "value";
        return;
      case "after-member":
        if (character === "}") this.#close();
        else if (character === ",") this.#expected = "key";
        else throw invalid(character, "after object key:value pair");
        return;
      case "after-element":
        if (character === "]") this.#close();
        else if (character === ",") this.#expected = "value";
        else throw invalid(character, "after array element");
        return;
      default:
        this.#beginValue(character);
    }
  }

  #beginKey(character: string): void {
    if (character !== '"') throw invalid(character, "looking for beginning of object key string");
    this.#expected = "string";
    this.#isKey = true;
  }

  #beginValue(character: string): void {
    if (character === '"') {
      this.#expected = "string";
      this.#isKey = false;
    } else if (character === "{" || character === "[") {
      if (this.#open.length === maxDepth) throw invalid(character, "exceeded max depth");
      this.#open.push(character === "{");
      this.#expected = character === "{" ? "first-key" : "first-element";
    } else if (character === "-") this.#expected = "minus";
    else if (character === "0") this.#expected = "zero";
    else if (isDigit(character)) this.#expected = "digits";
    else {
      const literal = literals[character];
      if (literal === undefined) throw invalid(character, "looking for beginning of value");
      this.#literal = literal;
      this.#count = 1;
      this.#expected = "literal";
    }
  }

  #close(): void {
    this.#open.pop();
    this.#endValue();
  }

  #endValue(): void {
    this.#expected = this.#open.at(-1) === true ? "after-member" : "after-element";
  }

  #readString(chunk: string, at: number): number {
    const end = skip(ordinaryText, chunk, at);
    if (end === chunk.length) return end;
    const character = chunk[end] as string;
    if (character === "\\") this.#expected = "escape";
    else if (character !== '"') throw invalid(character, "in string literal");
    else if (this.#isKey) this.#expected = "colon";
    else this.#endValue();
    return end + 1;
  }

  #readNumber(character: string, at: number): number {
    const next = this.#afterDigit(character);
    if (next === undefined) {
      this.#endValue();
      return at;
    }
    this.#expected = next;
    return at + 1;
  }

  /** Returns the next state of a number, or undefined if the number ends before `character`. */
  #afterDigit(character: string): Expected | undefined {
    const isNextDigit = isDigit(character);
    switch (this.#expected) {
      case "minus":
        if (!isNextDigit) throw invalid(character, "in numeric literal");
        return character === "0" ? "zero" : "digits";
      case "zero":
      case "digits":
        if (isNextDigit && this.#expected === "digits") return "digits";
        if (character === ".") return "point";
        return isExponent(character) ? "exponent" : undefined;
      case "point":
        if (!isNextDigit) throw invalid(character, "after decimal point in numeric literal");
        return "fraction";
      case "fraction":
        if (isNextDigit) return "fraction";
        return isExponent(character) ? "exponent" : undefined;
      case "exponent":
        if (character === "+" || character === "-") return "exponent-sign";
        break;
      case "exponent-digits":
        return isNextDigit ? "exponent-digits" : undefined;
      default:
    }
    if (!isNextDigit) throw invalid(character, "in exponent of numeric literal");
    return "exponent-digits";
  }
}

/** Returns the end of the match of the sticky `pattern` at `at`, or `at` if there is none. */
function skip(pattern: RegExp, text: string, at: number): number {
  pattern.lastIndex = at;
  return pattern.test(text) ? pattern.lastIndex : at;
}

const invalid = (character: string, where: string): JsonError =>
  new JsonError(`invalid character ${quote(character)} ${where}`);

/** Quotes a character like Go's %q. */
function quote(character: string): string {
  if (character === "'") return `'\\''`;
  return `'${character === '"' ? character : goQuote(character).slice(1, -1)}'`;
}
