// The release history, and a dialog that compares a release with any other.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { ConfigDetail, ReleaseRow } from "../../../shared/configs.ts";
import { session } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { Age } from "../../ui/age.tsx";
import { DataTable } from "../../ui/data-table.tsx";
import { Dialog } from "../../ui/dialog.tsx";
import { Field } from "../../ui/field.tsx";
import { PartialNotice } from "../../ui/notice.tsx";
import { Badge, Section } from "../../ui/page.tsx";
import { TruncatedText } from "../../ui/truncated-text.tsx";
import type { Action } from "./action-dialog.tsx";
import { VersionDiff } from "./parts.tsx";

const text = texts({
  en: {
    title: "History",
    caption: "Releases, newest first",
    version: "Version",
    state: "State",
    stable: "Stable",
    states: { canary: "Canary", released: "Replaced", rolledBack: "Rolled back" },
    published: "Published",
    author: "Author",
    message: "Message",
    actions: "Actions",
    changes: "Changes",
    changesOf: (version: number) => `Changes in version ${version}`,
    restore: "Restore",
    restoreOf: (version: number) => `Restore version ${version}`,
    compare: "Compare with",
    nothing: "No values",
    truncated: "Older releases are not shown. Run quorate config history to see them.",
  },
  zh: {
    title: "历史",
    caption: "发布记录，最新的在前",
    version: "版本",
    state: "状态",
    stable: "稳定",
    states: { canary: "灰度", released: "已被替换", rolledBack: "已回滚" },
    published: "发布时间",
    author: "发布者",
    message: "说明",
    actions: "操作",
    changes: "变更",
    changesOf: (version) => `版本 ${version} 的变更`,
    restore: "恢复",
    restoreOf: (version) => `恢复版本 ${version}`,
    compare: "对比版本",
    nothing: "空配置",
    truncated: "更早的版本未显示。运行 quorate config history 可查看。",
  },
});

const levels = { canary: "warning", released: "note", rolledBack: "problem" } as const;

export interface HistoryProps {
  readonly name: string;
  readonly detail: ConfigDetail;
  onAction(action: Action): void;
}

export function History({ name, detail, onAction }: HistoryProps): JSX.Element {
  const { history, isHistoryTruncated, stable, rollout } = detail;
  const [compared, setCompared] = useState<{ readonly from: number; readonly to: number }>();
  const stableVersion = stable?.version ?? 0;
  const canRestore = session.value?.canWrite && rollout?.stage !== "canary";
  const t = text();
  const showChanges = (to: number): void => {
    const from = history.find(({ version, state }) => version < to && state === "released")?.version ?? 0;
    // A rollback repeats an earlier release's values, so compare it with the version directly before it.
    const isRollback = history.some(({ version, restores }) => version === to && restores !== undefined);
    setCompared({ from: isRollback ? (history.find(({ version }) => version < to)?.version ?? 0) : from, to });
  };
  const buttons = ({ version, state }: ReleaseRow): JSX.Element => (
    <div class="actions">
      <button type="button" class="plain" aria-label={t.changesOf(version)} onClick={() => showChanges(version)}>
        {t.changes}
      </button>
      {canRestore && state === "released" && version !== stableVersion && (
        <button
          type="button"
          class="plain"
          aria-label={t.restoreOf(version)}
          onClick={() => onAction({ kind: "restore", version, stableVersion })}
        >
          {t.restore}
        </button>
      )}
    </div>
  );
  return (
    <Section title={t.title}>
      <DataTable
        caption={t.caption}
        rows={history}
        keyOf={({ version }) => String(version)}
        columns={[
          { title: t.version, cell: ({ version }) => version },
          {
            title: t.state,
            cell: ({ version, state }) =>
              version === stableVersion ? (
                <Badge level="good">{t.stable}</Badge>
              ) : (
                <Badge level={levels[state]}>{t.states[state]}</Badge>
              ),
          },
          { title: t.published, isMinor: true, cell: ({ time }) => <Age time={time} /> },
          { title: t.author, isMinor: true, cell: ({ author }) => <TruncatedText>{author}</TruncatedText> },
          {
            title: t.message,
            cell: ({ message, reason }) => (
              <>
                <TruncatedText>{message}</TruncatedText>
                {reason !== undefined && <span class="sub reason">{reason}</span>}
              </>
            ),
          },
          { title: t.actions, isAction: true, cell: buttons },
        ]}
      />
      {isHistoryTruncated && <PartialNotice>{t.truncated}</PartialNotice>}
      {compared !== undefined && (
        <Dialog title={t.changesOf(compared.to)} onClose={() => setCompared(undefined)} isWide>
          <div class="stack">
            <Field label={t.compare}>
              <select
                value={compared.from}
                onChange={({ currentTarget }) => setCompared({ ...compared, from: Number(currentTarget.value) })}
              >
                {history.map(({ version }) => (
                  <option key={version} value={version}>{`${t.version} ${version}`}</option>
                ))}
                <option value={0}>{t.nothing}</option>
              </select>
            </Field>
            <VersionDiff name={name} {...compared} />
          </div>
        </Dialog>
      )}
    </Section>
  );
}
