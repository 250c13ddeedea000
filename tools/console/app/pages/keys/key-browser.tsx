// The left panel of the keys page: a tree of prefixes, or search results.
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import type { KeyId, NamedKey } from "../../../shared/keys.ts";
import { texts } from "../../lib/language.ts";
import { count, percent } from "../../lib/number.ts";
import { navigate } from "../../lib/router.tsx";
import { ago, now } from "../../lib/time.ts";
import { Choice } from "../../ui/choice.tsx";
import { PartialNotice } from "../../ui/notice.tsx";
import { VirtualTree } from "../../ui/virtual-tree.tsx";
import { type KeyRow, type KeyTree, rowKey } from "./key-tree.ts";
import { toKey, toPrefix } from "./urls.ts";
import { type SearchMode, useSearch } from "./use-search.ts";

const text = texts({
  en: {
    search: "Search keys",
    hint: "/app/",
    mode: "Match mode",
    modes: { prefix: "Prefix", contains: "Contains" },
    tree: "Keys",
    found: "Search results",
    more: "Loading…",
    tooMany: "Too many keys to list; use search to find the rest",
    none: "No matching keys.",
    noKeys: "No keys.",
    foundSoFar: (keys: number) => (keys === 1 ? "1 key found" : `${count(keys)} keys found`),
    searching: (share: number) => `${percent(share)} searched`,
    searched: (age: string) => `Searched ${age}.`,
    stop: "Stop",
    stopped: "stopped",
    full: "Result limit reached; refine the search",
    limited: "You have read access to these keys and prefixes:",
    nothingToRead: "You do not have read access to any keys. Ask a user with the root role to grant it.",
  },
  zh: {
    search: "搜索键",
    hint: "/app/",
    mode: "匹配方式",
    modes: { prefix: "前缀", contains: "包含" },
    tree: "键",
    found: "搜索结果",
    more: "正在加载…",
    tooMany: "键过多，无法全部列出；请通过搜索查找其余的键",
    none: "没有匹配的键。",
    noKeys: "暂无键。",
    foundSoFar: (keys: number) => `找到 ${count(keys)} 个键`,
    searching: (share: number) => `已搜索 ${percent(share)}`,
    searched: (age: string) => `搜索于 ${age}。`,
    stop: "停止",
    stopped: "已停止",
    full: "已达结果上限，请缩小搜索范围",
    limited: "您有权读取以下键和前缀：",
    nothingToRead: "您无权读取任何键。请联系拥有 root 角色的用户授权。",
  },
});

export interface KeyBrowserProps {
  readonly tree: KeyTree;
  /** The key or prefix shown in the detail panel. */
  readonly selected: { readonly id: KeyId; readonly isPrefix: boolean } | undefined;
}

export function KeyBrowser({ tree, selected }: KeyBrowserProps): JSX.Element {
  const [wanted, setWanted] = useState("");
  const [mode, setMode] = useState<SearchMode>("prefix");
  useEffect(() => {
    if (selected !== undefined) tree.reveal(selected.id);
  }, [tree, selected?.id]);
  return (
    <section class="key-browser" aria-label={text().tree}>
      <input
        type="search"
        aria-label={text().search}
        placeholder={text().hint}
        value={wanted}
        onInput={({ currentTarget }) => setWanted(currentTarget.value)}
        spellcheck={false}
      />
      <Choice<SearchMode> label={text().mode} options={text().modes} value={mode} onChange={setMode} />
      {wanted === "" ? (
        <PrefixTree tree={tree} selected={selected} />
      ) : (
        <Found wanted={wanted} mode={mode} selected={selected?.id} />
      )}
    </section>
  );
}

function PrefixTree({ tree, selected }: KeyBrowserProps): JSX.Element {
  const root = tree.root.value;
  const rows = tree.rows.value;
  const key = selected === undefined ? undefined : rowKey(selected.id, selected.isPrefix);
  const shown = key === undefined ? rows : rows.map((row) => (row.key === key ? { ...row, isSelected: true } : row));
  const isEmpty = root !== undefined && root.entries.length === 0 && !root.isLoading;
  const choose = (row: KeyRow): void => {
    if (row.kind === "more") tree.loadMore(row.prefix);
    else if (row.entry.isPrefix) {
      if (!row.isOpen || row.isSelected) tree.toggle(row.entry.id);
      navigate(toPrefix(row.entry.id));
    } else navigate(toKey(row.entry.id));
  };
  return (
    <>
      {root?.isLimited && (
        <PartialNotice>{root.entries.length === 0 ? text().nothingToRead : text().limited}</PartialNotice>
      )}
      {isEmpty && !root.isLimited && root.error === undefined && <p class="quiet">{text().noKeys}</p>}
      {isEmpty && root.error === undefined ? null : (
        <VirtualTree
          label={text().tree}
          rows={shown}
          content={(row) => <RowContent tree={tree} row={row} />}
          onSelect={choose}
          onToggle={(row) => row.kind === "entry" && tree.toggle(row.entry.id)}
          onVisible={(seen) => {
            for (const row of seen) if (row.kind === "more" && row.error === undefined) tree.loadMore(row.prefix);
          }}
        />
      )}
    </>
  );
}

function RowContent({ tree, row }: { readonly tree: KeyTree; readonly row: KeyRow }): JSX.Element {
  if (row.kind === "entry") {
    const { name, isPrefix } = row.entry;
    // The prefixes of a limited user are listed without their parents, so they need their whole names.
    const parent = row.isLimited ? 0 : lastSegmentOffset(name, isPrefix);
    return (
      <span class={isPrefix ? "key-name prefix" : "key-name"} title={name.length > 30 ? name.slice(0, 500) : undefined}>
        {shortened(name.slice(parent) || name)}
      </span>
    );
  }
  if (row.error !== undefined) return <span class="key-name problem-text">{row.error.message}</span>;
  return <span class="quiet">{tree.isFull(row.prefix) ? text().tooMany : text().more}</span>;
}

/** Returns the offset of the last path segment in `name`. */
const lastSegmentOffset = (name: string, isPrefix: boolean): number =>
  name.lastIndexOf("/", name.length - (isPrefix ? 2 : 1)) + 1;

/** Truncates long names, which would not fit in a row, to keep the DOM small. */
const shortened = (name: string): string => (name.length > 300 ? `${name.slice(0, 300)}…` : name);

interface FoundProps {
  readonly wanted: string;
  readonly mode: SearchMode;
  readonly selected: KeyId | undefined;
}

function Found({ wanted, mode, selected }: FoundProps): JSX.Element {
  const search = useSearch(wanted, mode);
  const { keys, error, state, progress, startedAtMs } = search;
  const rows = keys.map((key) => ({ key: key.id, level: 1, isSelected: key.id === selected, named: key }));
  return (
    <>
      <div class="search-state" role="status">
        {error !== undefined ? (
          <span class="problem-text">{error.message}</span>
        ) : keys.length === 0 && state === "done" ? (
          text().none
        ) : mode === "contains" ? (
          <>
            {text().foundSoFar(keys.length)}
            {state === "searching" && <> · {text().searching(progress)}</>}
            {state === "stopped" && <> · {text().stopped}</>}
          </>
        ) : null}
      </div>
      {state !== "searching" && <small>{text().searched(ago(Math.max(0, now.value - startedAtMs)))}</small>}
      {state === "full" && <PartialNotice>{text().full}</PartialNotice>}
      {mode === "contains" && state === "searching" && (
        <div class="row">
          <progress aria-label={text().searching(progress)} value={progress} max={1} />
          <button type="button" onClick={search.stop}>
            {text().stop}
          </button>
        </div>
      )}
      {keys.length > 0 && (
        <VirtualTree
          label={text().found}
          rows={rows}
          content={({ named }) => <FoundName named={named} wanted={wanted} />}
          onSelect={({ named }) => navigate(toKey(named.id))}
          onVisible={(seen) => seen.at(-1) === rows.at(-1) && search.loadMore()}
        />
      )}
    </>
  );
}

/** Highlights the match. If the match is far into the name, the beginning is elided. */
function FoundName({ named: { name }, wanted }: { readonly named: NamedKey; readonly wanted: string }): JSX.Element {
  const at = name.toLowerCase().indexOf(wanted.toLowerCase());
  if (at === -1) return <span class="key-name">{shortened(name)}</span>;
  const start = at > 100 ? at - 20 : 0;
  return (
    <span class="key-name" title={name.slice(0, 500)}>
      {start > 0 && "…"}
      {name.slice(start, at)}
      <mark>{name.slice(at, at + wanted.length)}</mark>
      {name.slice(at + wanted.length, at + wanted.length + 300)}
    </span>
  );
}
