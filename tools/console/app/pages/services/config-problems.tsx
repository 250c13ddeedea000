// Shows the services whose instances do not follow their configuration.
import type { JSX } from "preact";
import type { Explanation } from "../../../shared/explanation.ts";
import { texts } from "../../lib/language.ts";
import { useLoaded } from "../../lib/load.ts";
import { Command } from "../../ui/command.tsx";
import { ErrorNotice, Notice, PartialNotice } from "../../ui/notice.tsx";

const text = texts({
  en: { partial: "Rejected settings are reported only for the services that you may read." },
  zh: { partial: "仅报告您有权读取的服务所拒绝的配置项。" },
});

export function ConfigProblems({ prefix }: { readonly prefix: string }): JSX.Element | null {
  const { value, error, loadedAtMs } = useLoaded<Explanation>(`/config-problems?${new URLSearchParams({ prefix })}`);
  // Without findings, nothing here can be stale, and the page reports the outage.
  if (value === undefined || (value.findings.length === 0 && !value.isPartial)) return null;
  return (
    <div class="findings">
      {value.findings.length > 0 && <ErrorNotice error={error} loadedAtMs={loadedAtMs} />}
      {value.findings.map(({ level, text: sentence, advice }) => (
        <Notice key={sentence} level={level}>
          <p>{sentence}</p>
          {advice !== undefined && <Command>{advice}</Command>}
        </Notice>
      ))}
      {value.isPartial && <PartialNotice>{text().partial}</PartialNotice>}
    </div>
  );
}
