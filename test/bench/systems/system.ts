// A running cluster that a benchmark compares with others.

/** What a client process needs to reach a system. */
export interface Access {
  readonly kind: "quorate" | "etcd" | "consul" | "zookeeper" | "redis";
  /** The leader's URL. */
  readonly endpoint: string;
  /** The URLs of the other members. */
  readonly followers: readonly string[];
  /** The built checkout of Quorate, or the directory of another system's programs. */
  readonly directory?: string;
  /** The UDP port at which a member serves DNS. */
  readonly dnsPort?: number;
}

export interface System {
  readonly version: string;
  /** Stops all processes with SIGSTOP, so that they take no CPU time from another system. */
  suspend(): Promise<unknown>;
  /** Resumes the processes if they are suspended, and resolves when the system has a leader. */
  resume(): Promise<Access>;
}

export interface Site {
  /** The parent of the data directories. */
  readonly workDir: string;
  /** Receives each process as soon as it has started, so that it is stopped even if a later step fails. */
  readonly started: AsyncDisposable[];
}

/** Election timers expire during a suspension, and take effect within this time after it. */
export const settleMs = 150;

/** The data is discarded, so a server need not stop gracefully. */
export const serverOptions = { maxOutputBytes: 65_536, stopSignal: "SIGKILL" } as const;
