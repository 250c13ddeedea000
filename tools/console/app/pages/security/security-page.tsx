import type { JSX } from "preact";
import type { CertificateView, JoinTokenView, Security } from "../../../shared/security.ts";
import { texts } from "../../lib/language.ts";
import { useLoaded } from "../../lib/load.ts";
import { count } from "../../lib/number.ts";
import { ago, duration } from "../../lib/time.ts";
import { Command } from "../../ui/command.tsx";
import { type Column, DataTable } from "../../ui/data-table.tsx";
import { EmptyState } from "../../ui/empty-state.tsx";
import { Notice, Progress } from "../../ui/notice.tsx";
import { Page, Section } from "../../ui/page.tsx";

const text = texts({
  en: {
    title: "Backups and credentials",
    unsupported: "This server has no scheduled backups, join tokens or managed certificates.",
    backups: "Backups",
    noBackups: "No backups are scheduled. Start every member with --backup-location.",
    schedule: (interval: string) => `Backups are scheduled every ${interval}.`,
    last: (age: string) => `The last one was saved ${age}.`,
    overdue: (age: string) => `None has been saved for ${age}.`,
    failing: "The last attempt failed; the leader's log gives the cause.",
    recoveryKey: (id: string) =>
      `Snapshots contain the CAs. A restore needs the recovery key that begins with qrk1.${id}.`,
    noRecoveryKey: "Snapshots do not contain the current CAs. Create a recovery key on a member:",
    tokens: "Join tokens",
    tokenTable: "Tokens and their uses",
    certificateTable: "Issued and renewed certificates",
    noTokens: "No join tokens",
    certificates: "Client certificates",
    noCertificates: "No client certificates are recorded",
    revoked: "Revoked",
    caReplaced: "CA replaced",
    id: "ID",
    description: "Description",
    uses: "Uses",
    expires: "Expires",
    within: (time: string) => `in ${time}`,
    expired: (age: string) => `expired ${age}`,
    never: "never",
    invalid: "invalid",
    user: "User",
    serialNumber: "Serial number",
    renewal: "Renewal",
    renewable: "renewable",
    notRenewable: "not renewable",
    renewedBy: (address: string) => `renewed by ${address}`,
    inMemory: (address: string) => `renewed by ${address}, not stored`,
  },
  zh: {
    title: "备份与凭据",
    unsupported: "此服务器不支持定时备份、加入令牌和托管证书。",
    backups: "备份",
    noBackups: "未配置定时备份。请使用 --backup-location 启动每个成员。",
    schedule: (interval) => `每 ${interval}备份一次。`,
    last: (age) => `最近一次备份保存于 ${age}。`,
    overdue: (age) => `已有 ${age}未保存备份。`,
    failing: "最近一次备份失败，原因见领导者的日志。",
    recoveryKey: (id) => `快照中包含 CA。恢复时需要以 qrk1.${id} 开头的恢复密钥。`,
    noRecoveryKey: "快照中不含当前的 CA。请在任一成员上创建恢复密钥：",
    tokens: "加入令牌",
    tokenTable: "令牌及其使用情况",
    certificateTable: "已签发和已续期的证书",
    noTokens: "没有加入令牌",
    certificates: "客户端证书",
    noCertificates: "没有客户端证书记录",
    revoked: "已吊销",
    caReplaced: "CA 已替换",
    id: "ID",
    description: "说明",
    uses: "使用次数",
    expires: "到期",
    within: (time) => `${time}后`,
    expired: (age) => `已于 ${age}过期`,
    never: "永不",
    invalid: "已失效",
    user: "用户",
    serialNumber: "序列号",
    renewal: "续期",
    renewable: "可续期",
    notRenewable: "不可续期",
    renewedBy: (address) => `由 ${address} 续期`,
    inMemory: (address) => `由 ${address} 续期，未保存`,
  },
});

const refreshMs = 10_000;

const expiry = (inMs: number): string => (inMs > 0 ? text().within(duration(inMs)) : text().expired(ago(-inMs)));

export function SecurityPage(): JSX.Element {
  const { value, error, loadedAtMs } = useLoaded<Security>("/security", { intervalMs: refreshMs });
  return (
    <Page title={text().title}>
      <Progress error={error} loadedAtMs={loadedAtMs} />
      {value !== undefined && value.tokens === undefined && <Notice level="note">{text().unsupported}</Notice>}
      {value?.tokens !== undefined && (
        <>
          <Backups security={value} />
          <Tokens tokens={value.tokens} />
        </>
      )}
      {value?.certificates !== undefined && <Certificates certificates={value.certificates} />}
    </Page>
  );
}

function Backups({ security: { backups, certificates, recoveryKeyId } }: { readonly security: Security }): JSX.Element {
  const isOverdue = backups !== undefined && backups.ageMs > 2 * backups.intervalMs;
  return (
    <Section title={text().backups}>
      {backups === undefined ? (
        <Notice level="warning">{text().noBackups}</Notice>
      ) : (
        <Notice level={backups.isFailing || isOverdue ? "problem" : "good"}>
          {text().schedule(duration(backups.intervalMs))}{" "}
          {backups.isFailing
            ? text().failing
            : isOverdue
              ? text().overdue(duration(backups.ageMs))
              : text().last(ago(backups.ageMs))}
        </Notice>
      )}
      {recoveryKeyId !== undefined && <Notice level="good">{text().recoveryKey(recoveryKeyId)}</Notice>}
      {recoveryKeyId === undefined && certificates !== undefined && (
        <Notice level="warning">
          {text().noRecoveryKey} <Command>quorate cert create-recovery-key</Command>
        </Notice>
      )}
    </Section>
  );
}

function Tokens({ tokens }: { readonly tokens: readonly JoinTokenView[] }): JSX.Element {
  const columns: readonly Column<JoinTokenView>[] = [
    { title: text().id, cell: ({ id }) => <code>{id}</code> },
    {
      title: text().expires,
      cell: ({ isValid, expiresInMs }) =>
        !isValid ? text().invalid : expiresInMs === undefined ? text().never : expiry(expiresInMs),
    },
    { title: text().uses, isNumber: true, cell: ({ useCount }) => count(useCount) },
    { title: text().description, isMinor: true, cell: ({ description }) => <bdi>{description}</bdi> },
  ];
  return (
    <Section title={text().tokens}>
      <DataTable
        caption={text().tokenTable}
        columns={columns}
        rows={tokens}
        empty={<EmptyState title={text().noTokens} command="quorate token create" />}
        keyOf={({ id }) => id}
      />
    </Section>
  );
}

function renewalOf({ isRenewable, renewedBy, isStored }: CertificateView): string {
  if (renewedBy === "") return isRenewable ? text().renewable : text().notRenewable;
  return isStored ? text().renewedBy(renewedBy) : text().inMemory(renewedBy);
}

function Certificates({ certificates }: { readonly certificates: readonly CertificateView[] }): JSX.Element {
  const columns: readonly Column<CertificateView>[] = [
    { title: text().user, cell: ({ user }) => <bdi>{user}</bdi> },
    {
      title: text().expires,
      cell: ({ expiresInMs, isRevoked, isCaReplaced }) =>
        isRevoked ? text().revoked : isCaReplaced ? text().caReplaced : expiry(expiresInMs),
    },
    { title: text().renewal, cell: renewalOf },
    { title: text().serialNumber, isMinor: true, cell: ({ serialNumber }) => <code>{serialNumber}</code> },
  ];
  return (
    <Section title={text().certificates}>
      <DataTable
        caption={text().certificateTable}
        columns={columns}
        rows={certificates}
        empty={<EmptyState title={text().noCertificates} command="quorate app create NAME" />}
        keyOf={({ serialNumber }) => serialNumber}
      />
    </Section>
  );
}
