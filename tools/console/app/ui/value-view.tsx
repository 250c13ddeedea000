// Shows a value as a tree, text, YAML or hex. Large values are rendered incrementally so that the page does not freeze.
import type { JSX } from "preact";
import { useMemo, useState } from "preact/hooks";
import { formatYaml, type JsonNode, parseJson } from "../lib/json-tree.ts";
import { texts } from "../lib/language.ts";
import { count } from "../lib/number.ts";
import { Choice } from "./choice.tsx";

const text = texts({
  en: {
    as: "View as",
    forms: { tree: "Tree", text: "Text", yaml: "YAML", hex: "Hex" },
    more: (left: number) => `Show more (${count(left)} left)`,
    entries: (entries: number) => (entries === 1 ? "1 entry" : `${count(entries)} entries`),
    empty: "The value is empty.",
    value: "Value",
  },
  zh: {
    as: "显示方式",
    forms: { tree: "树形", text: "文本", yaml: "YAML", hex: "十六进制" },
    more: (left: number) => `显示更多（还剩 ${count(left)}）`,
    entries: (entries: number) => `${count(entries)} 项`,
    empty: "值为空。",
    value: "值",
  },
});

type Form = "tree" | "text" | "yaml" | "hex";

export interface ValueViewProps {
  readonly text: string;
  readonly encoding: "utf-8" | "base64";
  /** The value converted to JSON, if it is YAML. */
  readonly yaml?: string | undefined;
}

export function ValueView({ text: value, encoding, yaml }: ValueViewProps): JSX.Element {
  const [selected, setSelected] = useState<Form>();
  const node = useMemo(() => {
    const looksLikeTree = encoding === "utf-8" && /^\s*[[{]/.test(value);
    return looksLikeTree ? parseJson(value) : yaml === undefined ? undefined : parseJson(yaml);
  }, [value, encoding, yaml]);
  const forms: readonly Form[] = [
    ...(node === undefined ? [] : (["tree"] as const)),
    ...(encoding === "utf-8" ? (["text"] as const) : []),
    ...(node === undefined || yaml !== undefined ? [] : (["yaml"] as const)),
    "hex",
  ];
  const form = selected !== undefined && forms.includes(selected) ? selected : forms[0]!;
  const content = useMemo(
    () => (form === "hex" ? toHex(toBytes(value, encoding)) : form === "yaml" ? formatYaml(node!) : value),
    [form, value, encoding],
  );
  if (value === "") return <p class="quiet">{text().empty}</p>;
  return (
    <div class="value">
      <Choice
        label={text().as}
        options={Object.fromEntries(forms.map((one) => [one, text().forms[one]]))}
        value={form}
        onChange={(next: Form) => setSelected(next)}
      />
      {form === "tree" ? (
        <div class="value-tree">
          <Branch node={node!} depth={0} />
        </div>
      ) : (
        <Parts key={form} content={content} />
      )}
    </div>
  );
}

const chunkLength = 20_000;

function Parts({ content }: { readonly content: string }): JSX.Element {
  const [shown, setShown] = useState(chunkLength);
  const left = content.length - shown;
  return (
    <>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the region must be scrollable by keyboard */}
      <section class="value-plain" aria-label={text().value} tabIndex={0}>
        <pre>{content.slice(0, shown)}</pre>
      </section>
      {left > 0 && (
        <button type="button" onClick={() => setShown(shown * 4)}>
          {text().more(left)}
        </button>
      )}
    </>
  );
}

const entriesFirst = 100;
const maxOpenEntries = 40;
const maxOpenDepth = 2;
const maxLeaf = 2_000;

function Branch({ node, depth }: { readonly node: JsonNode; readonly depth: number }): JSX.Element {
  const [shown, setShown] = useState(entriesFirst);
  if (node.kind === "leaf") return <Leaf text={node.text} />;
  const left = node.entries.length - shown;
  return (
    <ul>
      {node.entries.slice(0, shown).map(({ name, node: value }, index) => (
        <li key={index}>
          {value.kind === "leaf" || value.entries.length === 0 ? (
            <>
              <Name name={name ?? String(index)} />
              {value.kind === "leaf" ? <Leaf text={value.text} /> : value.kind === "map" ? "{}" : "[]"}
            </>
          ) : (
            <Folded
              name={name ?? String(index)}
              node={value}
              depth={depth + 1}
              isOpenFirst={
                node.entries.length === 1 || (depth < maxOpenDepth && value.entries.length <= maxOpenEntries)
              }
            />
          )}
        </li>
      ))}
      {left > 0 && (
        <li>
          <button type="button" class="plain" onClick={() => setShown(shown * 4)}>
            {text().more(left)}
          </button>
        </li>
      )}
    </ul>
  );
}

interface FoldedProps {
  readonly name: string;
  readonly node: JsonNode & { readonly kind: "list" | "map" };
  readonly depth: number;
  readonly isOpenFirst: boolean;
}

/** A collapsible node. Collapsed children are not rendered, so the cost depends only on what is visible. */
function Folded({ name, node, depth, isOpenFirst }: FoldedProps): JSX.Element {
  const [isOpen, setOpen] = useState(isOpenFirst);
  return (
    <details open={isOpen} onToggle={({ currentTarget }) => setOpen(currentTarget.open)}>
      <summary>
        <Name name={name} />
        <small>{text().entries(node.entries.length)}</small>
      </summary>
      {isOpen && <Branch node={node} depth={depth} />}
    </details>
  );
}

const Name = ({ name }: { readonly name: string }): JSX.Element => (
  <span class="value-name">{`${unquoted(name).slice(0, maxLeaf)}: `}</span>
);

function Leaf({ text: json }: { readonly text: string }): JSX.Element {
  const shown = json.length > maxLeaf ? `${json.slice(0, maxLeaf)}…` : json;
  return <span class={json.startsWith('"') ? "value-text" : "value-other"}>{shown}</span>;
}

const unquoted = (name: string): string => (name.startsWith('"') ? (JSON.parse(name) as string) : name);

export function toBytes(value: string, encoding: "utf-8" | "base64"): Uint8Array {
  return encoding === "utf-8"
    ? new TextEncoder().encode(value)
    : Uint8Array.from(atob(value), (character) => character.charCodeAt(0));
}

const bytesInLine = 16;

/** Formats a hex dump with offsets and ASCII, 16 bytes per line. */
export function toHex(bytes: Uint8Array): string {
  const lines: string[] = [];
  for (let start = 0; start < bytes.length; start += bytesInLine) {
    const line = bytes.subarray(start, start + bytesInLine);
    const hex = Array.from(line, (byte) => byte.toString(16).padStart(2, "0")).join(" ");
    const readable = Array.from(line, (byte) => (byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : "·")).join(
      "",
    );
    lines.push(`${start.toString(16).padStart(8, "0")}  ${hex.padEnd(bytesInLine * 3)} ${readable}`);
  }
  return lines.join("\n");
}
