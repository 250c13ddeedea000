// What the jobs need from a client library. Each system implements it as its documentation recommends.
import type { Access } from "../../systems/system.ts";

export interface Instance {
  readonly id: string;
  readonly host: string;
  readonly port: number;
}

/** One client, with its own connection and session. */
export interface Store {
  /** The instance is removed when the store closes. */
  register(service: string, instance: Instance): Promise<unknown>;
  deregister(service: string, id: string): Promise<unknown>;
  /** Calls `onChange` with the number of instances, once it has parsed them. Resolves with a function that lists them. */
  watchService(
    service: string,
    onChange: (count: number) => void,
  ): Promise<() => readonly { port: number | undefined }[]>;
  putSetting(name: string, value: number): Promise<unknown>;
  /** Calls `onChange` with the current value of an existing setting, and then with each new one. */
  watchSetting(name: string, onChange: (value: number) => void): Promise<void>;
  runExclusive(name: string, work: () => Promise<void>): Promise<unknown>;
  close(): Promise<unknown>;
}

export type OpenStore = (access: Access) => Promise<Store>;
