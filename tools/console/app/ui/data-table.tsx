import type { ComponentChildren, JSX } from "preact";

export interface Column<Row> {
  readonly title: string;
  /** The last column, if it holds buttons. It stays in view while the table scrolls, and only screen readers get its header. */
  readonly isAction?: boolean;
  readonly isNumber?: boolean;
  /** Hides the column on narrow screens. */
  readonly isMinor?: boolean;
  /** Omits the column, such as an action that the user cannot take. */
  readonly isOmitted?: boolean;
  cell(row: Row): ComponentChildren;
}

export interface DataTableProps<Row> {
  /** Accessible name of the table, for screen readers. */
  readonly caption: string;
  readonly columns: readonly Column<Row>[];
  readonly rows: readonly Row[];
  /** Replaces the table if there are no rows. */
  readonly empty?: JSX.Element;
  keyOf(row: Row): string;
}

/** A table whose first column holds the row headers. */
export function DataTable<Row>({ caption, columns, rows, empty, keyOf }: DataTableProps<Row>): JSX.Element {
  if (rows.length === 0 && empty !== undefined) return empty;
  const shown = columns.filter(({ isOmitted }) => !isOmitted);
  const classOf = ({ isNumber, isMinor, isAction }: Column<Row>): string | undefined =>
    [isNumber ? "number" : "", isMinor ? "minor" : "", isAction ? "action" : ""]
      .filter((name) => name !== "")
      .join(" ") || undefined;
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: the table must be scrollable by keyboard
    <section class="table" aria-label={caption} tabIndex={0}>
      <table>
        <caption class="hidden">{caption}</caption>
        <thead>
          <tr>
            {shown.map((column) => (
              <th key={column.title} scope="col" class={classOf(column)}>
                {column.isAction ? <span class="hidden">{column.title}</span> : column.title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={keyOf(row)}>
              {shown.map((column, index) =>
                index === 0 ? (
                  <th key={column.title} scope="row">
                    {column.cell(row)}
                  </th>
                ) : (
                  <td key={column.title} class={classOf(column)}>
                    {column.cell(row)}
                  </td>
                ),
              )}
            </tr>
          ))}
        </tbody>
      </table>
    </section>
  );
}
