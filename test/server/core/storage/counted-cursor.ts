// Lets a test count the rows that are read through a cursor.
import type { RowCursor } from "../../../../server/core/storage/backend.ts";

/** Makes `cursor` call `onRow` for each row that it moves to. */
export function counted(cursor: RowCursor, onRow: () => void): RowCursor {
  const next = cursor.next.bind(cursor);
  cursor.next = () => {
    const hasRow = next();
    if (hasRow) onRow();
    return hasRow;
  };
  return cursor;
}
