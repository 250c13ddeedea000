// Language and theme preferences. These are the only values in browser storage; cluster data and credentials are never
// stored there.
import { effect, signal } from "@preact/signals";
import { type Language, language, languages } from "../lib/language.ts";

export type Theme = "system" | "light" | "dark";

export const theme = signal<Theme>("system");

const keyOf = (name: string): string => `quorate-console.${name}`;

function read(name: string): string | null {
  try {
    return localStorage.getItem(keyOf(name));
  } catch {
    // Some browsers block localStorage; use the defaults.
    return null;
  }
}

function write(name: string, value: string): void {
  try {
    localStorage.setItem(keyOf(name), value);
  } catch {
    // Some browsers block localStorage; the preference is then not saved.
  }
}

const isLanguage = (value: string | null): value is Language => value !== null && Object.hasOwn(languages, value);

export function applyPreferences(): void {
  const savedLanguage = read("language");
  const ownLanguage = navigator.language.startsWith("zh") ? "zh" : "en";
  language.value = isLanguage(savedLanguage) ? savedLanguage : ownLanguage;
  const savedTheme = read("theme");
  if (savedTheme === "light" || savedTheme === "dark") theme.value = savedTheme;
  effect(() => {
    document.documentElement.lang = language.value;
    if (language.value !== ownLanguage || savedLanguage !== null) write("language", language.value);
  });
  effect(() => {
    document.documentElement.dataset["theme"] = theme.value;
    write("theme", theme.value);
  });
}
