// Decorators for NestJS providers and controllers. They follow TypeScript's `experimentalDecorators`, as NestJS does.

import { AsyncLocalStorage } from "node:async_hooks";
import { Inject } from "@nestjs/common";
import {
  type HeldLock,
  InvalidArgumentError,
  type LockRunOptions,
  Mutex,
  QuorateService,
  type ScheduleContext,
  type ScheduleOptions,
} from "../everything.ts";

/** The injection token of {@link QuorateService.fetch}. Override it in tests to replace the other services. */
export const QUORATE_FETCH = "QUORATE_FETCH";

/** Injects {@link QuorateService.fetch}, which calls other services by name. Declare its type as `typeof fetch`. */
export const InjectFetch = (): PropertyDecorator & ParameterDecorator => Inject(QUORATE_FETCH);

/** A decorator for methods that are assignable to `Method`. */
type DecoratorOf<Method> = (
  prototype: object,
  key: string | symbol,
  descriptor: Pick<TypedPropertyDescriptor<Method>, "value">,
) => void;

type AsyncMethod = (...args: never[]) => Promise<unknown>;

/** A decorator for async methods whose arguments a function with the parameters `Args` accepts. */
type LockDecorator<Args extends unknown[]> = <Method extends AsyncMethod>(
  prototype: object,
  key: string | symbol,
  descriptor: Pick<TypedPropertyDescriptor<Method>, "value"> &
    (((...args: Args) => string) extends (...args: Parameters<Method>) => string
      ? unknown
      : "the parameters of the lock's name must match those of the method"),
) => void;

/** Returns the decorated method. NestJS manages only instances, and finds only methods with a string name. */
function instanceMethod<Method>(
  decorator: string,
  prototype: object,
  key: string | symbol,
  descriptor: { readonly value?: Method | undefined } | undefined,
): Method & object {
  const method = descriptor?.value;
  const isFindable = typeof key === "string" || decorator === "@WithLock";
  if (typeof prototype !== "function" && typeof method === "function" && isFindable) return method;
  throw new InvalidArgumentError(`failed to apply ${decorator} to ${String(key)}: expected a named instance method`);
}

/** The arguments of {@link ClusterCron}. */
export interface CronJob {
  readonly name: string | ((instance: never) => string);
  readonly pattern: string;
  readonly options: ScheduleOptions;
}

/** Registered, because a library may decorate its providers with its own copy of this package. */
const cronJobsKey = Symbol.for("quorate.cron");

/** The jobs are metadata of the function, which decorators that wrap a method copy by convention. */
export const cronJobsOf = (method: object): readonly CronJob[] => Reflect.getMetadata(cronJobsKey, method) ?? [];

/**
 * Runs a method of a provider or controller on a cron schedule, once per slot in the whole cluster; see
 * `startSchedule`. The method receives a {@link ScheduleContext}. The job starts when the application has
 * bootstrapped, and stops before any `onModuleDestroy` hook runs. Failures and warnings go to the NestJS logger.
 *
 * The class must have the default scope, and no two methods or providers may share a name; otherwise the application
 * fails to start.
 *
 * @param name The job's name, under which its keys are stored. For a method that several providers inherit, a function
 *   that derives the name from the provider.
 * @param pattern Five cron fields, or six with leading seconds.
 */
export function ClusterCron<Provider>(
  name: string | ((provider: Provider) => string),
  pattern: string,
  options: ScheduleOptions = {},
): DecoratorOf<(context: ScheduleContext) => unknown> {
  return (prototype, key, descriptor) => {
    const value = instanceMethod("@ClusterCron", prototype, key, descriptor);
    Reflect.defineMetadata(cronJobsKey, [...cronJobsOf(value), { name, pattern, options }], value);
  };
}

const serviceKey = Symbol("quorate:service");
const heldLocks = new AsyncLocalStorage<HeldLock>();

/**
 * Runs an async method of a provider or controller under a cluster-wide mutex; see `Mutex.runExclusive`, whose
 * errors the method then rejects with. {@link currentLock} returns the lock, for fencing. The lock is not reentrant.
 *
 * @param name The lock's name, or a function that derives it from the method's arguments.
 * @param options.timeout How long to wait for the lock. Default: indefinitely.
 * @param options.runTimeout Time limit of the method, after which the signal of {@link currentLock} aborts. The lock is
 *   released 30 s later even if the method is still running. Default: none.
 */
export function WithLock<Args extends unknown[]>(
  name: string | ((...args: Args) => string),
  options: Pick<LockRunOptions, "timeout" | "runTimeout"> = {},
): LockDecorator<Args> {
  return (prototype: object, key: string | symbol, descriptor: { value?: AsyncMethod }) => {
    const method = instanceMethod("@WithLock", prototype, key, descriptor);
    // Property injection gives each instance the service of its own application, in any scope.
    Inject(QuorateService)(prototype, serviceKey);
    async function locked(this: { readonly [serviceKey]?: QuorateService }, ...args: unknown[]): Promise<unknown> {
      const service = this?.[serviceKey];
      if (service === undefined) {
        throw new InvalidArgumentError(
          `failed to lock ${prototype.constructor.name}.${String(key)}: NestJS has not injected the instance; ` +
            "get it from the application, and do not call the method from a constructor",
        );
      }
      const body = (lock: HeldLock): unknown => heldLocks.run(lock, () => Reflect.apply(method, this, args));
      const mutex = new Mutex(service.client, typeof name === "string" ? name : name(...(args as Args)));
      return mutex.runExclusive(body, options);
    }
    // Routes, guards and cron jobs that were declared below this decorator are metadata of the original function.
    for (const metadataKey of Reflect.getOwnMetadataKeys(method)) {
      Reflect.defineMetadata(metadataKey, Reflect.getOwnMetadata(metadataKey, method), locked);
    }
    descriptor.value = Object.defineProperty(locked, "name", { value: method.name });
  };
}

/**
 * Returns the lock of the innermost {@link WithLock} method that is running, with its `token`, `signal` and `commit`.
 *
 * @throws {InvalidArgumentError} No such method is running.
 */
export function currentLock(): HeldLock {
  const lock = heldLocks.getStore();
  if (lock !== undefined) return lock;
  throw new InvalidArgumentError("failed to get the current lock: the caller is not inside a @WithLock method");
}
