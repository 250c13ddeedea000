// Shows the output of `quorate explain` for a resource.
import type { JSX } from "preact";
import type { ExplainedKind, Explanation } from "../../shared/explanation.ts";
import { texts } from "../lib/language.ts";
import { useLoaded } from "../lib/load.ts";
import { pathTo } from "../lib/router.tsx";
import { Command } from "./command.tsx";
import { ErrorNotice } from "./notice.tsx";
import { Section } from "./page.tsx";

const text = texts({
  en: { again: "Refresh", looking: "Loading…", nothing: "No further history." },
  zh: { again: "刷新", looking: "正在加载……", nothing: "没有更多历史记录。" },
});

export interface ExplainedProps {
  readonly title: string;
  readonly kind: ExplainedKind;
  readonly name: string;
  /** Matches the codes of findings to omit because the page already shows them. */
  readonly except?: RegExp;
}

export function Explained({ title, kind, name, except }: ExplainedProps): JSX.Element {
  const { value, error, loadedAtMs, reload } = useLoaded<Explanation>(pathTo("explanations", kind, name));
  const findings = value?.findings.filter(({ code }) => except?.test(code) !== true);
  const t = text();
  return (
    <Section
      title={title}
      actions={
        <button type="button" onClick={reload}>
          {t.again}
        </button>
      }
    >
      <ErrorNotice error={error} loadedAtMs={loadedAtMs} />
      {findings === undefined || findings.length === 0 ? (
        <p class="quiet">{findings !== undefined ? t.nothing : error === undefined && t.looking}</p>
      ) : (
        <ul class="story">
          {findings.map(({ code, level, text: sentence, advice }) => (
            <li key={`${code} ${sentence}`} class={level}>
              {sentence}
              {advice !== undefined && <Command>{advice}</Command>}
            </li>
          ))}
        </ul>
      )}
    </Section>
  );
}
