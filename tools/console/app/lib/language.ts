// UI translations. Each component declares its own strings in every language, and the compiler checks that the keys
// match.
import { signal } from "@preact/signals";

export type Language = "en" | "zh";

export const languages: { readonly [L in Language]: string } = { en: "English", zh: "简体中文" };

export const language = signal<Language>("en");

/**
 * Declares translations and returns a function that yields the strings of the current language.
 *
 * @example
 *   const text = texts({ en: { title: "Leases" }, zh: { title: "租约" } });
 *   <h1>{text().title}</h1>
 */
export function texts<T>(all: { readonly en: T; readonly zh: NoInfer<T> }): () => T {
  return () => all[language.value];
}
