// The forms in which editors and shells save one text.

const utf16 = (text: string) => Buffer.from(`\uFEFF${text}`, "utf16le");

/** Only YAML and `.env` files end a line at a lone CR. */
export const withCr = (text: string): string => text.replaceAll("\n", "\r");

export function savedForms(text: string): [string, Buffer][] {
  const crlf = text.replaceAll("\n", "\r\n");
  return [
    ["clean", Buffer.from(text)],
    ["CRLF", Buffer.from(crlf)],
    ["no final newline", Buffer.from(text.replace(/\n$/, ""))],
    ["BOM", Buffer.from(`\uFEFF${text}`)],
    ["UTF-16 from PowerShell", utf16(crlf)],
    ["UTF-16BE", utf16(text).swap16()],
  ];
}

/** Bytes that a reader of text must refuse. */
export const notText = (text: string): [string, Buffer][] => [
  ["Latin-1", Buffer.from(`${text}# é\n`, "latin1")],
  ["UTF-16 without a BOM", Buffer.from(text, "utf16le")],
  ["truncated UTF-16", utf16(text).subarray(0, -1)],
];
