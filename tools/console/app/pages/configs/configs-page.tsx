// Links to plain keys and lists the configurations that have releases, or shows the one that the URL names.
import type { JSX, TargetedSubmitEvent } from "preact";
import { useState } from "preact/hooks";
import type { ConfigList, ConfigRow } from "../../../shared/configs.ts";
import { session } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { useLoaded } from "../../lib/load.ts";
import { Link, navigate, pathTo } from "../../lib/router.tsx";
import { Age } from "../../ui/age.tsx";
import { DataTable } from "../../ui/data-table.tsx";
import { EmptyState } from "../../ui/empty-state.tsx";
import { PartialNotice, Progress } from "../../ui/notice.tsx";
import { Badge, Page, Section } from "../../ui/page.tsx";
import { SearchField } from "../../ui/search-field.tsx";
import { NameLink, TruncatedText } from "../../ui/truncated-text.tsx";
import { toPrefix } from "../keys/urls.ts";
import { ConfigProblems } from "../services/config-problems.tsx";
import { ConfigPage } from "./config-page.tsx";
import { PublishDialog } from "./publish-dialog.tsx";

const text = texts({
  en: {
    title: "Configuration",
    prefix: "Name prefix",
    search: "Search",
    create: "New configuration",
    caption: "Configurations",
    name: "Name",
    stable: "Stable version",
    canary: "Canary",
    version: (version: number) => `Version ${version}`,
    published: "Last published",
    author: "Author",
    plain: "Plain keys",
    plainHint: "Settings that an application reads with clusterSource are plain keys, usually under config/.",
    browse: "Browse config/",
    browseAll: "Browse all keys",
    releases: "Releases",
    none: "No releases",
    noneHint: "Releases add validation, canaries and rollback. To publish one, run:",
    noMatch: "No matching releases",
    truncated: "The list is truncated. Search to narrow it.",
    partial: "Only configurations under the prefixes that you have permission to read are shown.",
  },
  zh: {
    title: "配置",
    prefix: "名称前缀",
    search: "搜索",
    create: "新建配置",
    caption: "配置列表",
    name: "名称",
    stable: "稳定版本",
    canary: "灰度",
    version: (version) => `版本 ${version}`,
    published: "最近发布",
    author: "发布者",
    plain: "普通键",
    plainHint: "应用通过 clusterSource 读取的配置项是普通键，通常位于 config/ 下。",
    browse: "浏览 config/",
    browseAll: "浏览所有键",
    releases: "发布版本",
    none: "暂无发布版本",
    noneHint: "发布版本支持校验、灰度和回滚。运行以下命令可发布配置：",
    noMatch: "没有匹配的发布版本",
    truncated: "列表已截断。请通过搜索缩小范围。",
    partial: "仅显示您有权读取的前缀下的配置。",
  },
});

const maxRows = 300;

/** `rest` is the configuration's name, split at slashes. */
export function ConfigsPage({ rest }: { readonly rest: readonly string[] }): JSX.Element {
  const name = rest.join("/");
  return name === "" ? <Overview /> : <ConfigPage key={name} name={name} />;
}

function Overview(): JSX.Element {
  // Listing scans all keys under the prefix, so the list is not reloaded on each keystroke.
  const [prefix, setPrefix] = useState("");
  const { value, error, loadedAtMs, reload } = useLoaded<ConfigList>(`/configs?prefix=${encodeURIComponent(prefix)}`);
  const [search, setSearch] = useState("");
  const [isCreating, setCreating] = useState(false);
  const rows = value?.configs ?? [];
  const submit = (event: TargetedSubmitEvent<HTMLFormElement>): void => {
    event.preventDefault();
    setPrefix(search);
    reload();
  };
  const t = text();
  const actions = (
    <>
      <form class="actions" onSubmit={submit}>
        <SearchField label={t.prefix} value={search} onSearch={setSearch} />
        <button type="submit">{t.search}</button>
      </form>
      {session.value?.canWrite && (
        <button type="button" class="primary" onClick={() => setCreating(true)}>
          {t.create}
        </button>
      )}
    </>
  );
  return (
    <Page title={t.title} actions={actions}>
      <ConfigProblems prefix="" />
      <Section title={t.plain}>
        <p>{t.plainHint}</p>
        <p>
          <Link to={toPrefix("config/")}>{t.browse}</Link> · <Link to={toPrefix("")}>{t.browseAll}</Link>
        </p>
      </Section>
      <Progress error={error} loadedAtMs={value === undefined ? 0 : loadedAtMs} />
      {value?.configs.length === 0 && prefix === "" ? (
        <EmptyState
          title={t.none}
          hint={t.noneHint}
          command="quorate config publish releases/shop shop.yaml --create"
        />
      ) : (
        value !== undefined &&
        (rows.length === 0 ? <EmptyState title={t.noMatch} /> : <ConfigTable rows={rows.slice(0, maxRows)} />)
      )}
      {rows.length > maxRows && <PartialNotice>{t.truncated}</PartialNotice>}
      {value?.isPartial && <PartialNotice>{t.partial}</PartialNotice>}
      {isCreating && (
        <PublishDialog
          baseVersion={0}
          onClose={() => setCreating(false)}
          onPublished={(name) => navigate(pathTo("configs", name))}
        />
      )}
    </Page>
  );
}

function ConfigTable({ rows }: { readonly rows: readonly ConfigRow[] }): JSX.Element {
  const t = text();
  return (
    <Section title={t.releases}>
      <DataTable
        caption={t.caption}
        rows={rows}
        keyOf={({ name }) => name}
        columns={[
          { title: t.name, cell: ({ name }) => <NameLink to={pathTo("configs", name)} name={name} /> },
          { title: t.stable, cell: ({ stable }) => stable?.version ?? "—" },
          {
            title: t.canary,
            cell: ({ canary }) => (canary ? <Badge level="warning">{t.version(canary.version)}</Badge> : "—"),
          },
          { title: t.published, isMinor: true, cell: (row) => <Age time={(row.canary ?? row.stable)?.time ?? ""} /> },
          {
            title: t.author,
            isMinor: true,
            cell: (row) => <TruncatedText>{(row.canary ?? row.stable)?.author ?? ""}</TruncatedText>,
          },
        ]}
      />
    </Section>
  );
}
