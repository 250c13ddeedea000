// The subset of net.Socket and tls.TLSSocket that the transport uses. Tests implement it in memory.

export interface ByteSocket {
  /** Bytes written but not yet accepted by the kernel. At 0, the socket no longer references any written buffer. */
  readonly writableLength: number;
  /** @param onWritten Called once the kernel has accepted the bytes. */
  write(bytes: Uint8Array, onWritten?: () => void): boolean;
  /** Batches the writes between `cork` and `uncork` into one system call. */
  cork(): void;
  uncork(): void;
  /** Closes the socket after pending writes have been flushed. */
  end(): unknown;
  /** Closes the socket immediately. */
  destroy(): unknown;
  pause(): unknown;
  resume(): unknown;
  on(event: "data", listener: (chunk: Buffer) => void): unknown;
  on(event: "drain" | "end" | "close", listener: () => void): unknown;
  on(event: "error", listener: (error: Error) => void): unknown;
}
