// Evaluates Consul filter expressions, such as
//   Service.Tags contains "v2" and not (Node.Meta.zone == "eu-1" or Service.Meta["team"] is empty)

import { fieldsOf } from "../../../../lib/text/json-fields.ts";
import { HttpError } from "../response.ts";
import { compileGoRegExp, costOf } from "./go-regexp.ts";

export type Filter = (record: object) => boolean;

/** Bounds the recursion and the work per record. Dapr sends one `or` for each service that it calls. */
const maxOperators = 500;
/** Bounds the work of all regular expressions for each character of a record. */
const maxPatternCost = 1024;
/** Bounds their work for all texts that a request meets, because the server does nothing else meanwhile. */
const maxMatchingCost = 20_000_000;
/** In a sample, the field that stands for every key of a map. */
export const anyKey = "<any>";
const tokens = /\s*(?:([A-Za-z][\w/]*|-?\d+(?:\.\d+)?)|("(?:[^"\\]|\\.)*"|`[^`]*`)|(==|!=|[().[\]]))/y;

type Token = { readonly kind: "word" | "text" | "sign"; readonly text: string };

/** A selector: the field names that lead to a value in a record. */
type Path = readonly string[];

/**
 * Compiles a filter expression. The filter throws an `HttpError` if its regular expressions need too much work.
 *
 * @param sample A record with every valid field. Other selectors are rejected, so that a typo is an error and not an
 *   empty result. An empty object is a map of strings, and a list of objects has one element. A field that a record omits has the
 *   sample's value, or is empty if that is a list.
 */
export function parseFilter(expression: string, sample: object): Filter {
  return new Parser(expression, sample).parse();
}

class Parser {
  readonly #tokens: readonly Token[];
  readonly #sample: object;
  #at = 0;
  #operators = 0;
  #patternCost = 0;
  #matchingCost = 0;

  constructor(expression: string, sample: object) {
    this.#tokens = tokensOf(expression);
    this.#sample = sample;
  }

  parse(): Filter {
    const filter = this.#either();
    if (this.#at < this.#tokens.length) throw this.#unexpected("`and`, `or` or end of input");
    return filter;
  }

  #either(): Filter {
    const first = this.#both();
    if (!this.#takes("or")) return first;
    const second = this.#nested(() => this.#either());
    return (record) => first(record) || second(record);
  }

  #both(): Filter {
    const first = this.#single();
    if (!this.#takes("and")) return first;
    const second = this.#nested(() => this.#both());
    return (record) => first(record) && second(record);
  }

  #single(): Filter {
    if (this.#takes("not")) {
      const filter = this.#nested(() => this.#single());
      return (record) => !filter(record);
    }
    if (!this.#takes("(")) return this.#match();
    const filter = this.#nested(() => this.#either());
    if (!this.#takes(")")) throw this.#unexpected("`)`");
    return filter;
  }

  #match(): Filter {
    const start = this.#at;
    const literal = this.#tokens[start];
    if (literal?.kind === "text" || /^[-\d]/.test(literal?.text ?? "")) {
      this.#at++;
      return this.#valueFirst(literal!.text);
    }
    const path = this.#path();
    if (this.#takes("is")) {
      const isWanted = !this.#takes("not");
      if (!this.#takes("empty")) throw this.#unexpected("`empty`");
      this.#check(path, "string", "object");
      return this.#over(path, (value) => isEmpty(value) === isWanted, isWanted);
    }
    if (this.#takes("==")) return this.#equals(path, this.#value(), false);
    if (this.#takes("!=")) return this.#equals(path, this.#value(), true);
    const isNegated = this.#takes("not");
    if (this.#takes("contains")) return this.#contains(path, this.#value(), isNegated);
    if (this.#takes("in")) return this.#contains(this.#path(), path.join("."), isNegated);
    if (this.#takes("matches")) return this.#matches(path, this.#value(), isNegated);
    throw this.#unexpected("`==`, `!=`, `contains`, `in`, `matches` or `is empty`");
  }

  #valueFirst(wanted: string): Filter {
    const isNegated = this.#takes("not");
    if (!this.#takes("in")) throw this.#unexpected("`in`");
    return this.#contains(this.#path(), wanted, isNegated);
  }

  #equals(path: Path, wanted: string, isNegated: boolean): Filter {
    this.#check(path, "string", "number", "boolean");
    return this.#over(path, (value) => (String(value) === wanted) !== isNegated, isNegated);
  }

  #contains(path: Path, wanted: string, isNegated: boolean): Filter {
    this.#check(path, "string", "object");
    return this.#over(path, (value) => contains(value, wanted) !== isNegated, isNegated);
  }

  #matches(path: Path, pattern: string, isNegated: boolean): Filter {
    this.#check(path, "string");
    this.#patternCost += costOf(pattern);
    if (this.#patternCost > maxPatternCost) throw rejection("the regular expressions are too long");
    try {
      const matches = this.#withinBudget(compileGoRegExp(pattern), costOf(pattern));
      return this.#over(path, (value) => matches(String(value)) !== isNegated, isNegated);
    } catch (error) {
      throw error instanceof SyntaxError ? rejection(error.message) : error;
    }
  }

  /** Each text costs only once, because most instances of a service have the same values. */
  #withinBudget(matches: (text: string) => boolean, costPerCharacter: number): (text: string) => boolean {
    const results = new Map<string, boolean>();
    return (text) => {
      if (!results.has(text)) {
        this.#matchingCost += costPerCharacter * text.length;
        if (this.#matchingCost > maxMatchingCost)
          throw rejection("the regular expressions are too long for this many values; shorten them, or use `==`");
        results.set(text, matches(text));
      }
      return results.get(text)!;
    };
  }

  /**
   * Applies a test to the selected value. As in Consul, a list on the way passes if any of its elements does, also for a negated
   * operator. `ifMissing` is the result if a map lacks the key, as can happen in `Meta`.
   */
  #over(path: Path, test: (value: unknown) => boolean, ifMissing: boolean): Filter {
    const passes = (value: unknown, sample: unknown, depth: number): boolean => {
      const name = path[depth];
      if (name === undefined) return test(value);
      if (Array.isArray(sample)) return (value as unknown[]).some((element) => passes(element, sample[0], depth));
      const [fields, fieldSample] = [fieldsOf(value), sampleOfField(sample, name)];
      if (Object.hasOwn(fields, name)) return passes(fields[name], fieldSample, depth + 1);
      return isMap(sample) ? ifMissing : passes(Array.isArray(fieldSample) ? [] : fieldSample, fieldSample, depth + 1);
    };
    return (record) => passes(record, this.#sample, 0);
  }

  /** @throws {HttpError} if the selector is unknown, or its type does not support the operator. */
  #check(path: Path, ...kinds: readonly string[]): void {
    let value: unknown = this.#sample;
    for (const name of path) {
      const parent = Array.isArray(value) ? value[0] : value;
      value = sampleOfField(parent, name);
      if (value === undefined) {
        const names = Object.keys(fieldsOf(parent));
        const choice = names.length === 0 ? "the value has no fields" : `valid fields are ${names.join(", ")}`;
        throw rejection(`unknown selector \`${path.join(".")}\`: ${choice}`);
      }
    }
    const kind = typeof value;
    if (kinds.includes(kind)) return;
    const choice = kind === "object" ? "`contains` and `is empty`" : "`==` and `!=`";
    throw rejection(`\`${path.join(".")}\` supports only ${choice}`);
  }

  #path(): Path {
    const first = this.#tokens[this.#at++];
    if (first?.kind !== "word") throw this.#unexpected("a field name", this.#at - 1);
    const path = [first.text];
    for (;;) {
      const isIndex = this.#takes("[");
      if (!isIndex && !this.#takes(".")) return path;
      const next = this.#tokens[this.#at++];
      if (next?.kind !== (isIndex ? "text" : "word")) throw this.#unexpected("a field name", this.#at - 1);
      if (isIndex && !this.#takes("]")) throw this.#unexpected("`]`");
      path.push(next.text);
    }
  }

  /** Parses a value. Quotes are optional if it has the form of an identifier. */
  #value(): string {
    const token = this.#tokens[this.#at];
    if (token?.kind === "word" && !/^[-\d]/.test(token.text)) return this.#path().join(".");
    if (token === undefined || token.kind === "sign") throw this.#unexpected("a value");
    this.#at++;
    return token.text;
  }

  #takes(word: string): boolean {
    const token = this.#tokens[this.#at];
    if (token?.text !== word || token.kind === "text") return false;
    this.#at++;
    return true;
  }

  #nested(parse: () => Filter): Filter {
    if (++this.#operators > maxOperators) throw rejection(`expression has more than ${maxOperators} operators`);
    return parse();
  }

  #unexpected(wanted: string, at = this.#at): HttpError {
    return rejection(`expected ${wanted}, found ${this.#tokens[at]?.text ?? "end of input"}`);
  }
}

function tokensOf(expression: string): readonly Token[] {
  const found: Token[] = [];
  const text = expression.trimEnd();
  for (let at = 0; at < text.length; at = tokens.lastIndex) {
    tokens.lastIndex = at;
    const match = tokens.exec(text);
    if (match === null) throw rejection(`syntax error at ${text.slice(at, at + 20).trim()}`);
    const [, word, quoted, sign] = match;
    if (word !== undefined) found.push({ kind: "word", text: word });
    else if (quoted !== undefined) found.push({ kind: "text", text: unquoted(quoted) });
    else found.push({ kind: "sign", text: sign! });
  }
  return found;
}

function unquoted(quoted: string): string {
  if (quoted.startsWith("`")) return quoted.slice(1, -1);
  try {
    return JSON.parse(quoted) as string;
  } catch {
    throw rejection(`invalid escape sequence in string ${quoted}`);
  }
}

const rejection = (why: string): HttpError => new HttpError(400, `Invalid filter: ${why}`);

const isMap = (sample: unknown): boolean =>
  typeof sample === "object" && Object.keys(fieldsOf(sample)).every((name) => name === anyKey);

/** Returns `undefined` if the sample has no such field. */
function sampleOfField(sample: unknown, name: string): unknown {
  const fields = fieldsOf(sample);
  if (isMap(sample)) return fields[anyKey] ?? "";
  return Object.hasOwn(fields, name) ? fields[name] : undefined;
}

function contains(value: unknown, wanted: string): boolean {
  if (typeof value === "string") return value.includes(wanted);
  return Array.isArray(value) ? value.includes(wanted) : Object.hasOwn(fieldsOf(value), wanted);
}

const isEmpty = (value: unknown): boolean =>
  typeof value === "string" ? value === "" : Object.keys(value as object).length === 0;
