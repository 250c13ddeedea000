import type { UnaryInvoker } from "../call/unary-invoker.ts";
import type { OpContext } from "../keys/op.ts";
import type { Logger } from "../logger.ts";
import type { WatchMux } from "./watch-mux.ts";

/** The parts of the client that a watch uses. */
export interface WatchHost<Watch> {
  readonly invoker: UnaryInvoker;
  readonly mux: WatchMux;
  readonly context: OpContext;
  readonly logger: Logger;
  readonly onEnd: (watch: Watch) => void;
}
