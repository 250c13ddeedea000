// One generated signal handler for each way in which a program ends.
import { compareHandlers } from "./handlers.ts";

compareHandlers([0]);
