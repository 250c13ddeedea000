// Dialog that shows an instance's key, lease and metadata.
import type { JSX } from "preact";
import type { InstanceRow } from "../../../shared/services.ts";
import { texts } from "../../lib/language.ts";
import { Link, pathTo } from "../../lib/router.tsx";
import { Dialog } from "../../ui/dialog.tsx";
import { Notice } from "../../ui/notice.tsx";
import { ValueView } from "../../ui/value-view.tsx";
import { toKey } from "../keys/urls.ts";

const text = texts({
  en: {
    key: "Key",
    lease: "Lease",
    noLease: "none",
    revision: "Mod revision",
    metadata: "Metadata",
    none: "No metadata.",
    cut: "The metadata is truncated. Run `quorate get KEY` to see all of it.",
  },
  zh: {
    key: "键",
    lease: "租约",
    noLease: "无",
    revision: "修改时的修订版本",
    metadata: "元数据",
    none: "该实例没有提供元数据。",
    cut: "内容过长，仅显示开头。在终端中运行 `quorate get KEY` 可查看全部。",
  },
});

export interface InstanceDialogProps {
  readonly instance: InstanceRow;
  readonly onClose: () => void;
}

export function InstanceDialog({ instance, onClose }: InstanceDialogProps): JSX.Element {
  const { address, key, leaseId, revision, metadata, isMetadataTruncated } = instance;
  const t = text();
  return (
    <Dialog title={address.slice(0, 200)} isWide onClose={onClose}>
      <div class="stack">
        <dl class="facts">
          <div>
            <dt>{t.key}</dt>
            <dd class="mono">
              <Link to={toKey(key)}>{key.slice(0, 2_000)}</Link>
            </dd>
          </div>
          <div>
            <dt>{t.lease}</dt>
            <dd class="mono">
              {leaseId === undefined ? t.noLease : <Link to={pathTo("leases", leaseId)}>{leaseId}</Link>}
            </dd>
          </div>
          <div>
            <dt>{t.revision}</dt>
            <dd class="mono">{revision}</dd>
          </div>
        </dl>
        <h3>{t.metadata}</h3>
        {metadata === "null" ? <p class="quiet">{t.none}</p> : <ValueView text={metadata} encoding="utf-8" />}
        {isMetadataTruncated && <Notice level="note">{t.cut}</Notice>}
      </div>
    </Dialog>
  );
}
