import type { JSX } from "preact";
import type { Overview } from "../../../shared/overview.ts";
import { texts } from "../../lib/language.ts";
import { count } from "../../lib/number.ts";
import { Command } from "../../ui/command.tsx";
import { Notice } from "../../ui/notice.tsx";

const text = texts({
  en: {
    well: "The cluster is healthy.",
    membersWell: "The members are healthy. Not all queues, jobs and services have been checked.",
    checked: (some: string) => `Checks passed: ${some}`,
  },
  zh: {
    well: "集群健康。",
    membersWell: "成员健康。队列、任务和服务尚未全部检查。",
    checked: (some) => `通过的检查：${some}`,
  },
});

/** Shows failed health checks with their suggested commands. Passed checks are collapsed. */
export function Findings({
  findings,
  areWorkloadsChecked,
}: Pick<Overview, "findings" | "areWorkloadsChecked">): JSX.Element {
  const good = findings.filter(({ level }) => level === "good");
  const others = findings.filter(({ level }) => level !== "good");
  const isHealthy = others.every(({ level }) => level === "note");
  return (
    <div class="findings">
      {isHealthy && <Notice level="good">{areWorkloadsChecked ? text().well : text().membersWell}</Notice>}
      {others.map(({ code, level, text: sentence, advice }, index) => (
        <Notice key={`${code} ${index}`} level={level}>
          <p>{sentence}</p>
          {advice !== undefined && <Command>{advice}</Command>}
        </Notice>
      ))}
      {good.length > 0 && (
        <details>
          <summary>{text().checked(count(good.length))}</summary>
          <ul>
            {good.map(({ code, text: sentence }) => (
              <li key={code}>{sentence}</li>
            ))}
          </ul>
        </details>
      )}
    </div>
  );
}
