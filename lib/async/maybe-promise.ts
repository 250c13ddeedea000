// Values that are promises only if an application's function, such as a codec, is asynchronous. An `await` on each would
// cost more than the work itself.

export function isPromiseLike<T>(value: T | PromiseLike<T>): value is PromiseLike<T> {
  return typeof value === "object" && value !== null && "then" in value && typeof value.then === "function";
}

/** Maps a value or a promise, synchronously if possible. */
export function mapMaybe<A, B>(value: A | Promise<A>, map: (value: A) => B | Promise<B>): B | Promise<B> {
  return isPromiseLike(value) ? (value as Promise<A>).then(map) : map(value);
}
