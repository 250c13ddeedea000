// A proxy that can be stopped and started again at the same address.
import { once } from "node:events";
import { connect } from "node:net";
import { describeExit, launch, type TestProcess } from "../../../support/process.ts";
import { waitFor } from "../../../support/wait.ts";
import type { Recorder } from "./history.ts";
import type { Command } from "./proxy-commands.ts";

/** Some proxies stop listening and then wait for open streams, which never end. */
const stopTimeoutMs = 1000;

export class ProxyProcess implements AsyncDisposable {
  readonly #url: URL;
  readonly #command: Command;
  readonly #recorder: Recorder;
  /** `undefined` while the proxy is meant to be down. */
  #process: TestProcess | undefined;

  constructor(url: URL, command: Command, recorder: Recorder) {
    this.#url = url;
    this.#command = command;
    this.#recorder = recorder;
  }

  /** Resolves when the proxy accepts connections. */
  async start(): Promise<void> {
    const [program, ...args] = this.#command;
    const child = launch(program, args, { maxOutputBytes: 16_384, stopTimeoutMs });
    this.#process = child;
    void child.closed.then((exit) => {
      if (this.#process !== child) return;
      this.#recorder.record({
        kind: "crashed",
        error: `${program} exited with ${describeExit(exit)}\n${child.output}`,
      });
    });
    const isListening = async (): Promise<boolean> => {
      if (child.isRunning) return this.#accepts();
      await child.closed;
      throw new Error(`failed to start ${program}: ${child.output}`);
    };
    await waitFor(`${program} listens`, isListening, 60_000, 25);
  }

  async #accepts(): Promise<boolean> {
    const socket = connect(Number(this.#url.port), this.#url.hostname);
    const isConnected = await once(socket, "connect").then(
      () => true,
      () => false,
    );
    socket.destroy();
    return isConnected;
  }

  async freeze(): Promise<void> {
    await this.#process?.suspend();
  }

  thaw(): void {
    this.#process?.resume();
  }

  /** Sends SIGTERM, and SIGKILL a second later. */
  async stop(): Promise<void> {
    await this.#release()?.stop();
  }

  async kill(): Promise<void> {
    await this.#release()?.kill();
  }

  #release(): TestProcess | undefined {
    const child = this.#process;
    this.#process = undefined;
    return child;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.kill();
  }
}
