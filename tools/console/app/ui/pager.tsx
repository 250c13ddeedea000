import type { JSX } from "preact";
import { texts } from "../lib/language.ts";
import { count } from "../lib/number.ts";

const text = texts({
  en: {
    pages: "Pagination",
    back: "Previous",
    on: "Next",
    place: (page: string, pages: string) => `${page} of ${pages}`,
  },
  zh: { pages: "分页", back: "上一页", on: "下一页", place: (page, pages) => `第 ${page} 页，共 ${pages} 页` },
});

export interface PagerProps {
  /** Zero-based. */
  readonly page: number;
  readonly pages: number;
  onPage(page: number): void;
}

/** Pagination controls. Renders nothing if there is only one page. */
export function Pager({ page, pages, onPage }: PagerProps): JSX.Element | null {
  if (pages <= 1) return null;
  return (
    <nav class="row" aria-label={text().pages}>
      <button type="button" disabled={page === 0} onClick={() => onPage(page - 1)}>
        {text().back}
      </button>
      <span class="quiet">{text().place(count(page + 1), count(pages))}</span>
      <button type="button" disabled={page >= pages - 1} onClick={() => onPage(page + 1)}>
        {text().on}
      </button>
    </nav>
  );
}
