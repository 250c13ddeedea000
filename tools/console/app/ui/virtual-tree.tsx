import type { ComponentChildren, JSX, TargetedKeyboardEvent } from "preact";
import { useEffect, useId, useRef, useState } from "preact/hooks";

export interface TreeRow {
  readonly key: string;
  /** Nesting depth; 1 for top-level rows. */
  readonly level: number;
  /** `undefined` for a leaf. */
  readonly isOpen?: boolean;
  readonly isSelected?: boolean;
}

export interface VirtualTreeProps<Row extends TreeRow> {
  readonly label: string;
  readonly rows: readonly Row[];
  content(row: Row): ComponentChildren;
  /** Called when the user selects a row. */
  onSelect(row: Row): void;
  onToggle?(row: Row): void;
  /** Called with the visible rows after every render. A handler that loads more data must deduplicate its requests. */
  onVisible?(rows: readonly Row[]): void;
}

export const treeRowPixels = 30;
/** Extra rows rendered above and below the viewport, so that fast scrolling shows no gaps. */
const spare = 8;

/**
 * A virtualized tree that renders only the visible rows. It is a single tab stop with standard tree navigation: the
 * right arrow expands a row, and the left arrow collapses it or moves to its parent.
 */
export function VirtualTree<Row extends TreeRow>(props: VirtualTreeProps<Row>): JSX.Element {
  const { label, rows, content, onSelect, onToggle, onVisible } = props;
  const id = useId();
  const { box, view, measure } = useViewport();
  const [activeKey, setActiveKey] = useState<string>();
  const selected = rows.findIndex((row) => row.isSelected);
  const found = activeKey === undefined ? -1 : rows.findIndex(({ key }) => key === activeKey);
  const active = found === -1 ? Math.max(0, selected) : found;

  const first = Math.max(0, Math.floor(view.top / treeRowPixels) - spare);
  const last = Math.min(rows.length, Math.ceil((view.top + view.height) / treeRowPixels) + spare);
  useEffect(() => onVisible?.(rows.slice(first, last)));

  const scrollTo = (index: number): void => {
    const top = index * treeRowPixels;
    const element = box.current!;
    if (top < element.scrollTop) element.scrollTop = top;
    const bottom = top + treeRowPixels - element.clientHeight;
    if (bottom > element.scrollTop) element.scrollTop = bottom;
  };
  const selectedKey = rows[selected]?.key;
  useEffect(() => {
    // Scroll to a row that was selected externally or has just been loaded.
    if (selected !== -1) scrollTo(selected);
  }, [selectedKey]);
  const goTo = (index: number): void => {
    const row = rows[Math.max(0, Math.min(rows.length - 1, index))];
    if (row === undefined) return;
    setActiveKey(row.key);
    scrollTo(rows.indexOf(row));
  };
  const onKeyDown = (event: TargetedKeyboardEvent<HTMLDivElement>): void => {
    if (event.altKey || event.ctrlKey || event.metaKey) return;
    const pageRows = Math.max(1, Math.floor(view.height / treeRowPixels) - 1);
    const action = keyActions(props, active, pageRows, goTo)[event.key];
    if (action === undefined) return;
    event.preventDefault();
    action();
  };

  const shown = rows.slice(first, last).map((row, offset) => ({ row, index: first + offset }));
  const activeRow = rows[active];
  // Always render the active row, because `aria-activedescendant` must refer to an existing element.
  if (activeRow !== undefined && (active < first || active >= last)) shown.push({ row: activeRow, index: active });
  return (
    <div
      ref={box}
      class="tree"
      role="tree"
      aria-label={label}
      aria-activedescendant={activeRow === undefined ? undefined : `${id}-${active}`}
      tabIndex={0}
      onKeyDown={onKeyDown}
      onScroll={({ currentTarget }) => measure(currentTarget)}
    >
      <div class="tree-rows" role="presentation" style={{ height: `${rows.length * treeRowPixels}px` }}>
        {shown.map(({ row, index }) => (
          // biome-ignore lint/a11y/useFocusableInteractive: the tree holds the focus and uses aria-activedescendant
          // biome-ignore lint/a11y/useKeyWithClickEvents: the tree handles keyboard events
          <div
            key={row.key}
            id={`${id}-${index}`}
            class={index === active ? "tree-row active" : "tree-row"}
            role="treeitem"
            aria-level={row.level}
            aria-setsize={-1}
            aria-posinset={index + 1}
            aria-expanded={row.isOpen}
            aria-selected={row.isSelected ?? false}
            style={{ top: `${index * treeRowPixels}px`, paddingInlineStart: `${0.4 + (row.level - 1) * 1.1}rem` }}
            onClick={() => {
              setActiveKey(row.key);
              onSelect(row);
            }}
          >
            {onToggle !== undefined && (
              <span
                class="tree-toggle"
                aria-hidden="true"
                onClick={(event) => {
                  if (row.isOpen === undefined) return;
                  event.stopPropagation();
                  setActiveKey(row.key);
                  onToggle(row);
                }}
              >
                {row.isOpen === undefined ? "" : row.isOpen ? "▾" : "▸"}
              </span>
            )}
            {content(row)}
          </div>
        ))}
      </div>
    </div>
  );
}

/** Tracks the scroll position and the height of the element that `box` refers to. */
function useViewport() {
  const box = useRef<HTMLDivElement>(null);
  const [view, setView] = useState({ top: 0, height: 600 });
  const measure = ({ scrollTop, clientHeight }: HTMLElement): void => setView({ top: scrollTop, height: clientHeight });
  useEffect(() => {
    const { current } = box;
    if (current === null) return;
    const observer = new ResizeObserver(() => measure(current));
    observer.observe(current);
    return () => observer.disconnect();
  }, []);
  return { box, view, measure };
}

/** Returns what each key does while the row at `active` has the focus. */
function keyActions<Row extends TreeRow>(
  { rows, onSelect, onToggle }: VirtualTreeProps<Row>,
  active: number,
  pageRows: number,
  goTo: (index: number) => void,
): { readonly [key: string]: () => void } {
  const row = rows[active];
  if (row === undefined) return {};
  const parent = (): number => rows.findLastIndex(({ level }, index) => index < active && level < row.level);
  return {
    ArrowDown: () => goTo(active + 1),
    ArrowUp: () => goTo(active - 1),
    PageDown: () => goTo(active + pageRows),
    PageUp: () => goTo(active - pageRows),
    Home: () => goTo(0),
    End: () => goTo(rows.length - 1),
    ArrowRight: () => (row.isOpen === false ? onToggle?.(row) : row.isOpen ? goTo(active + 1) : undefined),
    ArrowLeft: () => (row.isOpen ? onToggle?.(row) : row.level > 1 ? goTo(parent()) : undefined),
    Enter: () => onSelect(row),
    " ": () => onSelect(row),
  };
}
