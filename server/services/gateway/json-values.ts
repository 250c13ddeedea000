// Finds the JSON values in a body that comes in chunks, one after the other, and checks their syntax on the way: what is
// handed on is well-formed. Faults are told in the words of Go's encoding/json, which etcd's clients see. Text is one
// character per byte.

/** The text is not JSON, or not what the message wants. Its text is for the client. */
export class JsonError extends Error {
  override readonly name = "JsonError";
}

/** Arrays and objects inside one another. */
const maxDepth = 10_000;

/** What the next character has to be part of. */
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
  /** Open arrays and objects: whether each is an object. */
  readonly #open: boolean[] = [];
  #isKey = false;
  #literal = "";
  /** Characters of the literal that were there, or hexadecimal digits that are to come. */
  #count = 0;
  /** The value that has begun, without its last chunk; undefined between two values. */
  #begun: string[] | undefined;
  #fault: JsonError | undefined;

  /** Whether the chunks so far end inside a value. */
  get hasBegun(): boolean {
    return this.#begun !== undefined;
  }

  /**
   * Takes the next chunk of the body. Returns the values that end in it, without spaces around them.
   * @throws JsonError What is wrong behind a value is thrown when more is asked for.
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
    for (let at = 0; at < chunk.length; ) {
      if (this.#begun === undefined) {
        at = skip(spaces, chunk, at);
        if (at === chunk.length) return;
        start = at;
        this.#begun = [];
      }
      const next = this.#read(chunk, at);
      if (next > at) at = next;
      // Nothing of a number's follower belongs to the number, and the state has moved on.
      if (this.#isComplete) {
        values.push(this.#take(chunk.slice(start, at)));
        start = at;
      }
    }
    this.#begun?.push(chunk.slice(start));
  }

  /** The body has ended. Returns the value that ends with it: a number has no end of its own. @throws JsonError */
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

  /** Reads what can be read at once. Returns where it ends, which may be where it began. */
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

  /** Takes a character that begins, joins or ends values. */
  #begin(character: string): void {
    switch (this.#expected) {
      case "first-element":
        if (character === "]") this.#close();
        else this.#beginValue(character);
        return;
      case "first-key":
        if (character === "}") {
          this.#close();
          return;
        }
        this.#beginKey(character);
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

  /** How a number goes on with this character; undefined where it has ended before. */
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

/** Where the longest match from `at` on ends. */
function skip(pattern: RegExp, text: string, at: number): number {
  pattern.lastIndex = at;
  return pattern.test(text) ? pattern.lastIndex : at;
}

const invalid = (character: string, where: string): JsonError =>
  new JsonError(`invalid character ${quote(character)} ${where}`);

const controls: { readonly [character: string]: string } = {
  "'": "\\'",
  "\\": "\\\\",
  "\x07": "\\a",
  "\b": "\\b",
  "\f": "\\f",
  "\n": "\\n",
  "\r": "\\r",
  "\t": "\\t",
  "\v": "\\v",
};

/** As Go's %q writes a single character. */
function quote(character: string): string {
  const code = character.charCodeAt(0);
  const hexadecimal = code.toString(16);
  const isPrintable = (code >= 0x20 && code < 0x7f) || (code > 0xa0 && code !== 0xad);
  const plain = isPrintable
    ? character
    : code < 0x80
      ? `\\x${hexadecimal.padStart(2, "0")}`
      : `\\u${hexadecimal.padStart(4, "0")}`;
  return `'${controls[character] ?? plain}'`;
}
