// Dialog that shows an instance's key, lease, health checks and metadata.
import type { JSX } from "preact";
import type { InstanceRow } from "../../../shared/services.ts";
import { texts } from "../../lib/language.ts";
import { Link, pathTo } from "../../lib/router.tsx";
import { DataTable } from "../../ui/data-table.tsx";
import { Dialog } from "../../ui/dialog.tsx";
import { Notice } from "../../ui/notice.tsx";
import { Badge, Fact } from "../../ui/page.tsx";
import { TruncatedText } from "../../ui/truncated-text.tsx";
import { ValueView } from "../../ui/value-view.tsx";
import { toKey } from "../keys/urls.ts";

const text = texts({
  en: {
    key: "Key",
    lease: "Lease",
    noLease: "none",
    revision: "Mod revision",
    checks: "Health checks",
    check: "Check",
    status: "Status",
    statuses: { passing: "Passing", warning: "Warning", critical: "Critical" },
    output: "Output",
    metadata: "Metadata",
    none: "No metadata.",
    cut: "The metadata is truncated. Run `quorate get KEY` to see all of it.",
  },
  zh: {
    key: "键",
    lease: "租约",
    noLease: "无",
    revision: "修改时的修订版本",
    checks: "健康检查",
    check: "检查",
    status: "状态",
    statuses: { passing: "通过", warning: "警告", critical: "失败" },
    output: "输出",
    metadata: "元数据",
    none: "该实例没有提供元数据。",
    cut: "内容过长，仅显示开头。在终端中运行 `quorate get KEY` 可查看全部。",
  },
});

const levels = { passing: "good", warning: "warning", critical: "problem" } as const;

export interface InstanceDialogProps {
  readonly instance: InstanceRow;
  readonly onClose: () => void;
}

export function InstanceDialog({ instance, onClose }: InstanceDialogProps): JSX.Element {
  const { address, key, leaseId, revision, metadata, isMetadataTruncated, checks, health } = instance;
  const t = text();
  // The key exists only while the instance receives traffic.
  const hasKey = health !== "unhealthy" && health !== "drained";
  const keyName = key.slice(0, 2_000);
  const lease = leaseId && <Link to={pathTo("leases", leaseId)}>{leaseId}</Link>;
  return (
    <Dialog title={address.slice(0, 200)} isWide onClose={onClose}>
      <div class="stack">
        <dl class="facts">
          <Fact label={t.key} class="mono" value={hasKey ? <Link to={toKey(key)}>{keyName}</Link> : keyName} />
          <Fact label={t.lease} class="mono" value={lease ?? t.noLease} />
          <Fact label={t.revision} class="mono" value={revision} />
        </dl>
        {checks.length > 0 && (
          <>
            <h3>{t.checks}</h3>
            <DataTable
              caption={t.checks}
              rows={checks}
              keyOf={({ id }) => id}
              columns={[
                {
                  title: t.check,
                  cell: ({ name, target }) => (
                    <>
                      <TruncatedText>{name}</TruncatedText>
                      {target !== undefined && (
                        <span class="sub">
                          <TruncatedText>{target}</TruncatedText>
                        </span>
                      )}
                    </>
                  ),
                },
                { title: t.status, cell: ({ status }) => <Badge level={levels[status]}>{t.statuses[status]}</Badge> },
                { title: t.output, cell: ({ output }) => output || "—" },
              ]}
            />
          </>
        )}
        <h3>{t.metadata}</h3>
        {metadata === "null" ? <p class="quiet">{t.none}</p> : <ValueView text={metadata} encoding="utf-8" />}
        {isMetadataTruncated && <Notice level="note">{t.cut}</Notice>}
      </div>
    </Dialog>
  );
}
