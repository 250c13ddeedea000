// Response types of the API for backups, join tokens and certificates. Times are relative, as in overview.ts.

export interface Security {
  /** Absent if no member that reports metrics has a backup location. */
  readonly backups?: BackupState | undefined;
  /** Absent if the server has no join tokens, as with etcd. */
  readonly tokens?: readonly JoinTokenView[] | undefined;
  /** Absent unless the cluster manages its certificates. Soonest expiry first. */
  readonly certificates?: readonly CertificateView[] | undefined;
  /** The public part of the key that decrypts the CAs in a backup. Absent if backups do not contain them. */
  readonly recoveryKeyId?: string | undefined;
}

export interface BackupState {
  /** The age of the last verified backup, or the time since the members started if there is none. */
  readonly ageMs: number;
  readonly intervalMs: number;
  /** Whether the leader's last attempt failed. */
  readonly isFailing: boolean;
}

export interface JoinTokenView {
  readonly id: string;
  readonly description: string;
  /** Negative after the expiry; absent if the token never expires. */
  readonly expiresInMs?: number | undefined;
  /** False after a CA rotation or `--force-new-cluster`. */
  readonly isValid: boolean;
  readonly useCount: number;
}

export interface CertificateView {
  readonly user: string;
  readonly serialNumber: string;
  /** Negative after the expiry. */
  readonly expiresInMs: number;
  readonly isRenewable: boolean;
  readonly isRevoked: boolean;
  readonly isCaReplaced: boolean;
  /** The address of the client that obtained it as a renewal; empty if an operator issued it. */
  readonly renewedBy: string;
  readonly isStored: boolean;
}
