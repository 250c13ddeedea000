// Extracts the `@example` blocks from the doc comments of a source file.

export function examplesIn(source: string): string[] {
  return [...source.matchAll(/\/\*\*[\s\S]*?\*\//g)].flatMap(([comment]) => {
    const lines = comment.split("\n").map((line) => line.replace(/^\s*(\/\*\*|\*\/|\* ?)/, ""));
    return lines
      .join("\n")
      .split(/^@example\b.*\n/m)
      .slice(1)
      .map((rest) => rest.split(/^@(?:param|returns|throws|experimental)/m)[0] ?? "");
  });
}
