// The items of a queue, by state and by page, with a search.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { ItemPage, ItemRow, ItemState, QueueStatus } from "../../../shared/queues.ts";
import { texts } from "../../lib/language.ts";
import { useLoaded } from "../../lib/load.ts";
import { count } from "../../lib/number.ts";
import { Age } from "../../ui/age.tsx";
import { Choice } from "../../ui/choice.tsx";
import { type Column, DataTable } from "../../ui/data-table.tsx";
import { ErrorNotice } from "../../ui/notice.tsx";
import { Section } from "../../ui/page.tsx";
import { SearchField } from "../../ui/search-field.tsx";
import { TruncatedText } from "../../ui/truncated-text.tsx";
import { itemText } from "./parts.tsx";

const text = texts({
  en: {
    items: "Items",
    search: "Search IDs, payloads and errors",
    loading: "Loading…",
    none: "No items are in this state.",
    noMore: "No further items.",
    noMatch: "No item in this state contains that text. The search is case-sensitive.",
    notYet: "No match among the items searched so far. Next searches the following ones.",
    content: "Payload and last error",
    open: "Open",
    pages: "Pagination",
    back: "Previous",
    on: "Next",
    page: (n: string) => `Page ${n}`,
  },
  zh: {
    items: "任务",
    search: "搜索 ID、内容和错误",
    loading: "正在加载……",
    none: "没有处于此状态的任务。",
    noMore: "没有更多任务。",
    noMatch: "此状态下没有包含该文本的任务。搜索区分大小写。",
    notYet: "已搜索的任务中没有匹配项。点击“下一页”继续搜索。",
    content: "内容和最近的错误",
    open: "打开",
    pages: "分页",
    back: "上一页",
    on: "下一页",
    page: (n) => `第 ${n} 页`,
  },
});

/** In the order of the attention that they need. */
const countsOf = (queue: QueueStatus): readonly (readonly [ItemState, number])[] => [
  ["dead", queue.deadLetters],
  ["running", queue.claimed],
  ["ready", queue.ready],
  ["delayed", queue.delayed],
];

interface View {
  readonly state: ItemState;
  readonly match: string;
  /** The cursors of the pages after the first, up to the one in view. */
  readonly cursors: readonly string[];
}

export interface ItemListProps {
  readonly queue: QueueStatus;
  onOpen(id: string): void;
}

export function ItemList({ queue, onOpen }: ItemListProps): JSX.Element {
  const counts = countsOf(queue);
  const [view, setView] = useState<View>({
    state: counts.find(([, n]) => n > 0)?.[0] ?? "ready",
    match: "",
    cursors: [],
  });
  const { state, match, cursors } = view;
  const after = cursors.at(-1);
  const query = new URLSearchParams({ name: queue.name, state, match, ...(after === undefined ? {} : { after }) });
  const { value: page, error, loadedAtMs } = useLoaded<ItemPage>(`/queues/items?${query}`);
  const [t, labels] = [text(), itemText()];
  const next = page?.next;
  const absence = next !== undefined ? t.notYet : after !== undefined ? t.noMore : match === "" ? t.none : t.noMatch;
  const search = (
    <SearchField label={t.search} value={match} onSearch={(match) => setView({ state, match, cursors: [] })} />
  );
  return (
    <Section title={t.items} actions={search}>
      <div class="stack">
        <div class="row">
          <Choice
            label={labels.state}
            options={Object.fromEntries(counts.map(([each, n]) => [each, `${labels.states[each]} (${count(n)})`]))}
            value={state}
            onChange={(state) => setView({ state: state as ItemState, match, cursors: [] })}
          />
          {(after ?? next) !== undefined && (
            <nav class="row" aria-label={t.pages}>
              <button
                type="button"
                disabled={after === undefined}
                onClick={() => setView({ ...view, cursors: cursors.slice(0, -1) })}
              >
                {t.back}
              </button>
              <span class="quiet">{t.page(count(cursors.length + 1))}</span>
              <button
                type="button"
                disabled={next === undefined}
                onClick={() => setView({ ...view, cursors: [...cursors, next!] })}
              >
                {t.on}
              </button>
            </nav>
          )}
        </div>
        <ErrorNotice error={error} loadedAtMs={loadedAtMs} />
        {page === undefined ? (
          <p class="quiet">{error === undefined && t.loading}</p>
        ) : (
          <DataTable
            caption={labels.states[state]}
            rows={page.items}
            keyOf={({ id }) => id}
            columns={columnsOf(state, onOpen)}
            empty={<p class="quiet">{absence}</p>}
          />
        )}
      </div>
    </Section>
  );
}

function columnsOf(state: ItemState, onOpen: (id: string) => void): readonly Column<ItemRow>[] {
  const t = itemText();
  const { open, content } = text();
  return [
    { title: t.id, cell: ({ id }) => <TruncatedText>{id}</TruncatedText> },
    state === "delayed"
      ? { title: t.due, isMinor: true, cell: ({ dueAt }) => <Age time={dueAt ?? ""} isPlanned /> }
      : { title: t.since, isMinor: true, cell: ({ dueAt, since }) => <Age time={dueAt ?? since ?? ""} /> },
    { title: t.failures, isNumber: true, isMinor: true, cell: ({ failures }) => count(failures) },
    {
      title: content,
      cell: ({ value, reason }) => (
        <>
          <TruncatedText>{value}</TruncatedText>
          {reason !== undefined && (
            <div class="quiet">
              <TruncatedText>{reason}</TruncatedText>
            </div>
          )}
        </>
      ),
    },
    {
      title: open,
      isAction: true,
      cell: ({ id }) => (
        <button type="button" aria-label={`${open} ${id}`} onClick={() => onOpen(id)}>
          {open}
        </button>
      ),
    },
  ];
}
