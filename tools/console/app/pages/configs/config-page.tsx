// One configuration: its rollout, values, instances and history.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { shellQuotePositional } from "../../../../../lib/text/shell-quote.ts";
import type { ConfigDetail, ConfigRollout } from "../../../shared/configs.ts";
import { session } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { useLoaded } from "../../lib/load.ts";
import { Command } from "../../ui/command.tsx";
import { EmptyState } from "../../ui/empty-state.tsx";
import { Notice, Progress } from "../../ui/notice.tsx";
import { Breadcrumb, Page, Section } from "../../ui/page.tsx";
import { ValueView } from "../../ui/value-view.tsx";
import { type Action, ActionDialog } from "./action-dialog.tsx";
import { History } from "./history.tsx";
import { Instances } from "./instances.tsx";
import { configApi, useValues, VersionDiff } from "./parts.tsx";
import { PublishDialog } from "./publish-dialog.tsx";

const text = texts({
  en: {
    configs: "Configuration",
    publish: "Publish",
    none: "No releases",
    noneHint: "To publish the first release, run:",
    values: (version: number) => `Values of version ${version}`,
    rollout: {
      canary: (version: number) => `Version ${version} is a canary`,
      all: (version: number) => `Version ${version} is rolling out to all instances`,
    },
    verdicts: { pending: "In progress", passed: "Passed", failed: "Failed" },
    promote: "Promote",
    withdraw: "Roll back",
    finish: "To promote or roll back automatically, run:",
  },
  zh: {
    configs: "配置",
    publish: "发布",
    none: "暂无版本",
    noneHint: "运行以下命令可发布第一个版本：",
    values: (version) => `版本 ${version} 的值`,
    rollout: {
      canary: (version) => `版本 ${version} 正在灰度发布`,
      all: (version) => `版本 ${version} 正在向所有实例发布`,
    },
    verdicts: { pending: "进行中", passed: "已通过", failed: "已失败" },
    promote: "全量发布",
    withdraw: "回滚",
    finish: "运行以下命令可自动全量发布或回滚：",
  },
});

const refreshMs = 2_000;
const levels = { pending: "note", passed: "good", failed: "problem" } as const;

export function ConfigPage({ name }: { readonly name: string }): JSX.Element {
  const detail = useLoaded<ConfigDetail>(configApi("detail", { name }), { intervalMs: refreshMs });
  const { value, reload } = detail;
  // A dialog keeps the version that it was opened with, so that a concurrent release causes a conflict.
  const [editedVersion, setEditedVersion] = useState<number>();
  const [action, setAction] = useState<Action>();
  const stableVersion = value?.stable?.version ?? 0;
  const t = text();
  const publish = session.value?.canWrite && value !== undefined && value.rollout?.stage !== "canary" && (
    <button type="button" class="primary" onClick={() => setEditedVersion(stableVersion)}>
      {t.publish}
    </button>
  );
  const close = (): void => {
    setEditedVersion(undefined);
    setAction(undefined);
    reload();
  };
  return (
    <Page title={<Breadcrumb to="/configs" list={t.configs} name={name} />} actions={publish}>
      <Progress error={detail.error} loadedAtMs={detail.loadedAtMs} />
      {value?.history.length === 0 && (
        <EmptyState
          title={t.none}
          hint={t.noneHint}
          command={`quorate config publish ${shellQuotePositional(name)} config.yaml --create`}
        />
      )}
      {value?.rollout !== undefined && (
        <Rollout
          name={name}
          rollout={value.rollout}
          history={value.history}
          stableVersion={stableVersion}
          onAction={setAction}
        />
      )}
      {value !== undefined && <Instances instances={value.instances} />}
      {stableVersion > 0 && <Values name={name} version={stableVersion} />}
      {value !== undefined && value.history.length > 0 && <History name={name} detail={value} onAction={setAction} />}
      {editedVersion !== undefined && (
        <PublishDialog name={name} baseVersion={editedVersion} onClose={close} onPublished={close} />
      )}
      {action !== undefined && <ActionDialog name={name} action={action} onClose={close} />}
    </Page>
  );
}

interface RolloutProps {
  readonly name: string;
  readonly rollout: ConfigRollout;
  readonly history: ConfigDetail["history"];
  readonly stableVersion: number;
  onAction(action: Action): void;
}

function Rollout({ name, rollout, history, stableVersion, onAction }: RolloutProps): JSX.Element {
  const { stage, verdict, reason } = rollout;
  const { version } = rollout.release;
  const previousVersion =
    stage === "canary"
      ? stableVersion || undefined
      : history.find((release) => release.version < version && release.state === "released")?.version;
  const t = text();
  const actions = session.value?.canWrite && (
    <div class="actions">
      {stage === "canary" && (
        <button
          type="button"
          class="primary"
          disabled={verdict === "failed"}
          onClick={() => onAction({ kind: "promote", version, stableVersion })}
        >
          {t.promote}
        </button>
      )}
      <button
        type="button"
        class="danger"
        onClick={() => onAction({ kind: "withdraw", version, stableVersion, previousVersion })}
      >
        {t.withdraw}
      </button>
    </div>
  );
  return (
    <Section title={t.rollout[stage](version)} actions={actions}>
      <Notice level={levels[verdict]}>
        <strong>{t.verdicts[verdict]}</strong> · {reason}
      </Notice>
      {stage === "canary" && <VersionDiff name={name} from={stableVersion} to={version} />}
      <div class="row">
        <small>{t.finish}</small>
        <Command>{`quorate config finish ${shellQuotePositional(name)}`}</Command>
      </div>
    </Section>
  );
}

function Values({ name, version }: { readonly name: string; readonly version: number }): JSX.Element {
  const { value, error } = useValues(name, version);
  return (
    <Section title={text().values(version)}>
      {value === undefined ? (
        <Progress error={error} loadedAtMs={0} />
      ) : (
        <ValueView text={value.text} encoding="utf-8" />
      )}
    </Section>
  );
}
