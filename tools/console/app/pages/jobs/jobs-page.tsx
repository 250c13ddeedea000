// Lists schedules and singletons, or shows the one that the URL names.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { JobList, JobRow } from "../../../shared/jobs.ts";
import { texts } from "../../lib/language.ts";
import { useLoaded } from "../../lib/load.ts";
import { pathTo } from "../../lib/router.tsx";
import { Age } from "../../ui/age.tsx";
import { DataTable } from "../../ui/data-table.tsx";
import { EmptyState } from "../../ui/empty-state.tsx";
import { PartialNotice, Progress } from "../../ui/notice.tsx";
import { Page } from "../../ui/page.tsx";
import { matcherOf, SearchField } from "../../ui/search-field.tsx";
import { NameLink } from "../../ui/truncated-text.tsx";
import { JobPage } from "./job-page.tsx";
import { JobState, jobText, Leader, NextRun, Outcome, Pattern } from "./parts.tsx";

const text = texts({
  en: {
    search: "Search jobs",
    caption: "Schedules and singletons",
    name: "Name",
    last: "Last result",
    none: "No jobs",
    noneHint: "Schedules and singletons appear here once an application has started them with the SDK.",
    noMatch: "No matching jobs",
    tooMany: "The list is truncated. Search to narrow it.",
    truncated: "Some keys were not searched, so jobs may be missing. Run quorate job show to inspect one by name.",
    hidden: "Only jobs that you have permission to read are shown.",
  },
  zh: {
    search: "搜索任务",
    caption: "定时任务和单例任务",
    name: "名称",
    last: "最近结果",
    none: "暂无任务",
    noneHint: "应用通过 SDK 启动定时任务或单例任务后，它们会显示在这里。",
    noMatch: "没有匹配的任务",
    tooMany: "列表已截断。请通过搜索缩小范围。",
    truncated: "部分键未被搜索，可能遗漏任务。运行 quorate job show 可按名称查看。",
    hidden: "仅显示您有权读取的任务。",
  },
});

const refreshMs = 2_000;
const maxRows = 300;

/** `rest` is the job's name, split at slashes. */
export function JobsPage({ rest }: { readonly rest: readonly string[] }): JSX.Element {
  const name = rest.join("/");
  return name === "" ? <Overview /> : <JobPage key={name} name={name} />;
}

function Overview(): JSX.Element {
  const { value, error, loadedAtMs } = useLoaded<JobList>("/jobs", { intervalMs: refreshMs });
  const [search, setSearch] = useState("");
  const matches = matcherOf(search);
  const found = (value?.jobs ?? []).filter(({ name }) => matches(name));
  const t = text();
  return (
    <Page title={jobText().jobs} actions={<SearchField label={t.search} value={search} onSearch={setSearch} />}>
      <Progress error={error} loadedAtMs={loadedAtMs} />
      {value === undefined ? null : value.jobs.length === 0 ? (
        <EmptyState title={t.none} hint={t.noneHint} />
      ) : found.length === 0 ? (
        <EmptyState title={t.noMatch} />
      ) : (
        <JobTable rows={found.slice(0, maxRows)} />
      )}
      {found.length > maxRows && <PartialNotice>{t.tooMany}</PartialNotice>}
      {value?.isTruncated && <PartialNotice>{t.truncated}</PartialNotice>}
      {value?.isHidden && <PartialNotice>{t.hidden}</PartialNotice>}
    </Page>
  );
}

function JobTable({ rows }: { readonly rows: readonly JobRow[] }): JSX.Element {
  const t = { ...jobText(), ...text() };
  const lastResult = ({ results: [last] }: JobRow) =>
    last === undefined ? (
      "—"
    ) : (
      <>
        <Outcome {...last} />
        <span class="sub">
          <Age time={last.startedAt} />
        </span>
      </>
    );
  return (
    <div class="card">
      <DataTable
        caption={t.caption}
        rows={rows}
        keyOf={({ name }) => name}
        columns={[
          { title: t.name, cell: ({ name }) => <NameLink to={pathTo("jobs", name)} name={name} /> },
          { title: t.state, cell: (job) => <JobState {...job} /> },
          { title: t.pattern, isMinor: true, cell: (job) => <Pattern {...job} /> },
          { title: t.next, cell: (job) => <NextRun {...job} /> },
          { title: t.last, isMinor: true, cell: lastResult },
          { title: t.instance, isMinor: true, cell: (job) => <Leader {...job} /> },
        ]}
      />
    </div>
  );
}
