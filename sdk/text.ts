// String validation for keys and values.

/**
 * False if the string has a lone surrogate, which UTF-8 cannot encode. The cast is needed because the ES2023 types lack
 * the method.
 */
export function isWellFormed(text: string): boolean {
  return (text as unknown as { isWellFormed(): boolean }).isWellFormed();
}
