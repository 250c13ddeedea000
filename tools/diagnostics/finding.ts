// A diagnostic result and its localized message.
import { type Code, texts } from "./messages.ts";
import { messagesZh } from "./messages-zh.ts";

export interface Finding {
  /** A stable identifier, such as `lock.waiting`, that also selects the message template. */
  readonly code: Code;
  readonly level: Level;
  /** Values for the template's placeholders. */
  readonly values: Values;
  /** The message in English. */
  readonly text: string;
  /** A complete shell command to run next, if there is one. */
  readonly advice?: string;
  /** A further sentence, which `text` includes. */
  readonly detail?: Finding;
}

/** `problem`: something is failing or about to fail. `warning`: it works, but needs attention. */
export type Level = "good" | "note" | "warning" | "problem";

export type Values = { readonly [name: string]: string | number };

/** The placeholder names of a template. */
type Placeholder<Text> = Text extends `${string}{${infer Name}}${infer Rest}` ? Name | Placeholder<Rest> : never;

/** Creates a finding. The type of `values` requires every placeholder of the code's template. */
export function finding<C extends Code>(
  level: Level,
  code: C,
  values: { readonly [Name in Placeholder<(typeof texts)[C]>]: string | number },
  advice?: string,
): Finding {
  return { code, level, values, text: sentence(code, values), ...(advice === undefined ? {} : { advice }) };
}

/** The message templates and time units of a language. */
interface Language {
  readonly texts: { readonly [code in Code]: string };
  /** Days, hours, minutes, seconds, milliseconds. */
  readonly units: readonly [string, string, string, string, string];
}

const languages = {
  en: { texts, units: ["d", "h", "min", "s", "ms"] },
  zh: { texts: messagesZh, units: ["天", "小时", "分钟", "秒", "毫秒"] },
} as const satisfies { readonly [name: string]: Language };

export type LanguageName = keyof typeof languages;

/** Renders a finding's message in the given language. */
export const translate = (
  { code, values, detail }: Pick<Finding, "code" | "values" | "detail">,
  language: LanguageName,
): string =>
  sentence(code, values, languages[language]) + (detail === undefined ? "" : ` ${translate(detail, language)}`);

function sentence(code: Code, values: Values, { texts: table, units }: Language = languages.en): string {
  return table[code].replace(/\{(\w+)\}/g, (_, name: string) => {
    const value = values[name] ?? "";
    if (typeof value === "string") return value;
    if (name.endsWith("Seconds")) return duration(value, units);
    return name.endsWith("Bytes") ? size(value) : String(value);
  });
}

/** Formats a duration with its two largest units: `3 min 20 s`, `2 d 4 h`, `35 ms`. */
function duration(seconds: number, [day, hour, minute, second, millisecond]: Language["units"]): string {
  if (seconds < 1) return `${Math.round(seconds * 1000)} ${millisecond}`;
  if (seconds < 10) return `${Math.round(seconds * 10) / 10} ${second}`;
  const whole = Math.round(seconds);
  const parts: readonly (readonly [number, string])[] = [
    [Math.floor(whole / 86_400), day],
    [Math.floor(whole / 3600) % 24, hour],
    [Math.floor(whole / 60) % 60, minute],
    [whole % 60, second],
  ];
  const first = parts.findIndex(([count]) => count > 0);
  return parts
    .slice(first, first + 2)
    .filter(([count]) => count > 0)
    .map(([count, unit]) => `${count} ${unit}`)
    .join(" ");
}

/** Formats a size with a binary unit, such as `1.5 MiB`. */
export function size(bytes: number): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(units.length - 1, Math.max(0, Math.floor(Math.log2(Math.max(1, bytes)) / 10)));
  const amount = bytes / 1024 ** power;
  return `${amount < 10 && power > 0 ? Math.round(amount * 10) / 10 : Math.round(amount)} ${units[power]}`;
}
