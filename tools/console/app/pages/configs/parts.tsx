// Components and URLs that the configuration pages share.
import type { JSX } from "preact";
import type { ConfigDiff, ConfigIssueRow, ReleaseValues } from "../../../shared/configs.ts";
import { texts } from "../../lib/language.ts";
import { type Loaded, useLoaded } from "../../lib/load.ts";
import { count } from "../../lib/number.ts";
import { DataTable } from "../../ui/data-table.tsx";
import { Notice, PartialNotice, Progress } from "../../ui/notice.tsx";
import { TruncatedText } from "../../ui/truncated-text.tsx";

const text = texts({
  en: {
    same: "No differences.",
    changes: "Changes",
    path: "Path",
    before: "Before",
    after: "After",
    more: (n: string) => `${n} more changes are not shown.`,
    moreIssues: (n: string) => `${n} more are not shown.`,
    rejected: "These values would be rejected:",
    ignored: "The applications may ignore these values:",
  },
  zh: {
    same: "没有差异。",
    changes: "变更",
    path: "路径",
    before: "变更前",
    after: "变更后",
    more: (n) => `另有 ${n} 项变更未显示。`,
    moreIssues: (n) => `另有 ${n} 项未显示。`,
    rejected: "这些值会被拒绝：",
    ignored: "应用可能会忽略这些值：",
  },
});

const maxRows = 300;
const maxValueLength = 2_000;

export const configApi = (route: string, query: { readonly [name: string]: string | number }): string =>
  `/configs/${route}?${new URLSearchParams(Object.entries(query).map(([name, value]) => [name, String(value)]))}`;

/**
 * Loads the values of a release. Version 0 means no release, and loads nothing. They are polled, because a configuration
 * that is deleted and created again reuses its versions.
 */
export const useValues = (name: string, version: number): Loaded<ReleaseValues> =>
  useLoaded(version === 0 ? undefined : configApi("values", { name, version }));

export function VersionDiff(query: { readonly name: string; readonly from: number; readonly to: number }): JSX.Element {
  const { value, error } = useLoaded<ConfigDiff>(configApi("diff", query));
  return value === undefined ? <Progress error={error} loadedAtMs={0} /> : <Differences diff={value} />;
}

export function Differences({ diff: { differences } }: { readonly diff: ConfigDiff }): JSX.Element {
  const t = text();
  if (differences.length === 0) return <p class="quiet">{t.same}</p>;
  return (
    <>
      <DataTable
        caption={t.changes}
        rows={differences.slice(0, maxRows)}
        keyOf={({ path }) => path}
        columns={[
          { title: t.path, cell: ({ path }) => <TruncatedText>{path}</TruncatedText> },
          { title: t.before, cell: ({ before }) => <Value value={before} level="problem" /> },
          { title: t.after, cell: ({ after }) => <Value value={after} level="good" /> },
        ]}
      />
      {differences.length > maxRows && <PartialNotice>{t.more(count(differences.length - maxRows))}</PartialNotice>}
    </>
  );
}

function Value({ value, level }: { readonly value: unknown; readonly level: "problem" | "good" }): JSX.Element {
  if (value === undefined) return <>—</>;
  const json = JSON.stringify(value);
  return (
    <code class={`changed ${level}`}>{json.length > maxValueLength ? `${json.slice(0, maxValueLength)}…` : json}</code>
  );
}

export function Issues({ diff: { issues, warnings = [] } }: { readonly diff: ConfigDiff }): JSX.Element {
  return (
    <>
      <IssueList level="problem" title={text().rejected} issues={issues} />
      <IssueList level="warning" title={text().ignored} issues={warnings} />
    </>
  );
}

interface IssueListProps {
  readonly level: "problem" | "warning";
  readonly title: string;
  readonly issues: readonly ConfigIssueRow[];
}

function IssueList({ level, title, issues }: IssueListProps): JSX.Element | null {
  if (issues.length === 0) return null;
  return (
    <Notice level={level}>
      {title}
      <ul>
        {issues.slice(0, maxRows).map(({ path, message, source }, index) => (
          <li key={index}>
            {path !== "" && <code>{path}: </code>}
            {message}
            {source !== undefined && ` (${source})`}
          </li>
        ))}
        {issues.length > maxRows && <li>{text().moreIssues(count(issues.length - maxRows))}</li>}
      </ul>
    </Notice>
  );
}
