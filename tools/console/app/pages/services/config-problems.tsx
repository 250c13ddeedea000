// Shows the services whose instances do not follow their configuration.
import type { JSX } from "preact";
import type { Explanation } from "../../../shared/explanation.ts";
import { useLoaded } from "../../lib/load.ts";
import { Command } from "../../ui/command.tsx";
import { Notice } from "../../ui/notice.tsx";

const intervalMs = 5_000;

/** The page reports a failure of its own stream, which needs the same cluster and the same permission. */
export function ConfigProblems({ prefix }: { readonly prefix: string }): JSX.Element | null {
  const { value } = useLoaded<Explanation>(`/config-problems?${new URLSearchParams({ prefix })}`, { intervalMs });
  if (value === undefined || value.findings.length === 0) return null;
  return (
    <div class="findings">
      {value.findings.map(({ level, text, advice }) => (
        <Notice key={text} level={level}>
          <p>{text}</p>
          {advice !== undefined && <Command>{advice}</Command>}
        </Notice>
      ))}
    </div>
  );
}
