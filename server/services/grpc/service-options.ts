// The dependencies that most gRPC services have in common.
import type { Replica } from "../../core/replica/replica.ts";
import type { Header } from "./header.ts";
import type { Interceptor } from "./interceptor.ts";

export interface ServiceOptions {
  readonly replica: Replica;
  readonly header: Header;
  readonly interceptor: Interceptor;
}
