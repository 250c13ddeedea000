// The files that `quorate install` writes: a systemd unit, and the member's settings as its environment.
import { resolve } from "node:path";

export const serviceUser = "quorate";
export const unitName = "quorate.service";
export const unitFile = `/etc/systemd/system/${unitName}`;
export const settingsFile = "/etc/quorate/member.env";
/** Belongs to the operator, for variables such as the credentials for S3. */
export const localFile = "/etc/quorate/local.env";
/** Exists only until the member has joined, and never on a disk. */
export const tokenFile = "/run/quorate-token.env";
/** Exists only until `init` has succeeded. Otherwise a member that has lost all its files would create an empty cluster. */
export const initFile = "/etc/quorate/init.env";
/** The data volume. The data directory is below it, so that a restore can replace that directory. */
export const stateDir = "/var/lib/quorate";
export const defaultDataDir = `${stateDir}/data`;
/** Not on the data volume, because a member that has lost its data needs the CAs and the rejoin file. */
export const defaultPkiDir = "/var/lib/quorate.pki";

/** The first line of each file. A file without it was written by someone else, and is never changed. */
export const marker = "# Written by `quorate install`, which replaces this file.";

export interface UnitOptions {
  /** Node.js and the script, or the single executable. Like the directories, they contain nothing that systemd would expand. */
  readonly program: readonly string[];
  /** Writable directories besides the two defaults. */
  readonly dirs: readonly string[];
  /** It may be shared with other hosts, so the unit neither changes its owner nor waits for it. */
  readonly backupDir: string | undefined;
  readonly hasPrivilegedPorts: boolean;
}

export function unitText({ program, dirs, backupDir, hasPrivilegedPorts }: UnitOptions): string {
  const capabilities = hasPrivilegedPorts ? "CAP_NET_BIND_SERVICE" : "";
  // `+` runs the command as root, so that it also prepares a volume that was replaced.
  const prepared = dirs.map(
    (dir) => `ExecStartPre=+install -d -m 0700 -o ${serviceUser} -g ${serviceUser} ${dir}\nReadWritePaths=-${dir}\n`,
  );
  if (backupDir !== undefined) prepared.push(`ReadWritePaths=-${backupDir}\n`);
  return `${marker} Override it with \`systemctl edit quorate\`.
[Unit]
Description=Quorate, service discovery and coordination
After=network-online.target
Wants=network-online.target
# Without its volume, the member would conclude that it has lost its data.
RequiresMountsFor=${[stateDir, defaultPkiDir, ...dirs].join(" ")}
StartLimitIntervalSec=0

[Service]
Type=notify
# Readiness is sent by a systemd-notify child process, because Node.js has no Unix datagram sockets.
NotifyAccess=all
# A member is not ready until the cluster has a quorum.
TimeoutStartSec=infinity
Environment=MEMBER_COMMAND=serve
EnvironmentFile=${settingsFile}
EnvironmentFile=-${initFile}
EnvironmentFile=-${tokenFile}
EnvironmentFile=-${localFile}
${prepared.join("")}ExecStart=${program.join(" ")} $MEMBER_COMMAND
SyslogIdentifier=quorate
Restart=on-failure
# systemd counts these as clean exits, even if it has not sent them.
RestartForceExitStatus=SIGHUP SIGINT SIGTERM SIGPIPE
RestartSec=2s
# Status 2 is an invalid configuration.
RestartPreventExitStatus=2
# The member stops its sidecars itself.
KillMode=mixed
TimeoutStopSec=30s
LimitNOFILE=65536
OOMScoreAdjust=-900
# By default, systemd would stop the member when the kernel kills a sidecar.
OOMPolicy=continue

User=${serviceUser}
Group=${serviceUser}
StateDirectory=quorate quorate.pki
StateDirectoryMode=0700
WorkingDirectory=${stateDir}
UMask=0077

NoNewPrivileges=yes
ProtectSystem=strict
ProtectHome=yes
PrivateTmp=yes
PrivateDevices=yes
ProtectKernelTunables=yes
ProtectKernelModules=yes
ProtectControlGroups=yes
# Listing the addresses of this host needs AF_NETLINK.
RestrictAddressFamilies=AF_INET AF_INET6 AF_UNIX AF_NETLINK
RestrictNamespaces=yes
LockPersonality=yes
CapabilityBoundingSet=${capabilities}
AmbientCapabilities=${capabilities}

[Install]
WantedBy=multi-user.target
`;
}

/** Returns an `EnvironmentFile`. The values must have no line breaks. */
export const environmentText = (variables: { readonly [name: string]: string }): string =>
  `${marker} Put your own variables in ${localFile}.\n${Object.keys(variables)
    .sort()
    .map((name) => `${name}="${variables[name]!.replace(/["\\$`]/g, "\\$&")}"\n`)
    .join("")}`;

/** The inverse of {@link environmentText}. */
export const parseEnvironmentText = (text: string): { readonly [name: string]: string } =>
  Object.fromEntries(
    [...text.matchAll(/^(\w+)="(.*)"$/gm)].map(([, name, value]) => [name, value!.replace(/\\(.)/g, "$1")]),
  );

/** Returns comments that record the member's directories by flag name, wherever they were set, such as in a configuration file. */
export const recordDirs = (dirs: { readonly [flag: string]: string | undefined }): string =>
  Object.entries(dirs)
    .flatMap(([name, dir]) => (dir === undefined ? [] : `# ${name}: ${resolve(dir)}\n`))
    .join("");

/** The inverse of {@link recordDirs}. */
export const recordedDirsOf = (text: string): { readonly [flag: string]: string } =>
  Object.fromEntries([...text.matchAll(/^# (\w+-dir): (.*)$/gm)].map(([, name, dir]) => [name, dir]));
