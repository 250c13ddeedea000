// Says that keys are the records of a recipe.
import type { JSX } from "preact";
import type { RecordOwner } from "../../../shared/keys.ts";
import { texts } from "../../lib/language.ts";
import { Notice } from "../../ui/notice.tsx";

const text = texts({
  en: {
    view: (owner: string) => `This key is a record of ${owner}, so it cannot be edited here.`,
    remove: (owner: string) => `This deletes a part of the records of ${owner}, which may then lose data or misbehave.`,
  },
  zh: {
    view: (owner: string) => `此键是 ${owner} 的记录，因此不能在此处编辑。`,
    remove: (owner: string) => `此操作将删除 ${owner} 的部分记录，可能导致其丢失数据或行为异常。`,
  },
});

export interface RecordNoticeProps {
  readonly owner: RecordOwner | undefined;
  readonly action: "view" | "remove";
}

export function RecordNotice({ owner, action }: RecordNoticeProps): JSX.Element | null {
  if (owner === undefined) return null;
  return (
    <Notice level={action === "view" ? "note" : "warning"}>
      {text()[action](owner.description)} <span lang="en">{owner.remedy}.</span>
    </Notice>
  );
}
