import type { Caller } from "../call/unary-invoker.ts";
import type { OpContext } from "../keys/op.ts";
import type { Logger } from "../logger.ts";
import type { WatchMux } from "./watch-mux.ts";

/** What a watch needs of its client. */
export interface WatchHost<Watch> {
  readonly caller: Caller;
  readonly mux: WatchMux;
  readonly context: OpContext;
  readonly logger: Logger;
  readonly onEnd: (watch: Watch) => void;
}
