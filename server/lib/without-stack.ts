/**
 * Creates an expected error without a stack trace. Capturing one costs more than serving a request, so an overloaded
 * member would fall further behind with every call that it rejects.
 */
export function withoutStack<E extends Error>(create: () => E): E {
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 0;
  try {
    return create();
  } finally {
    Error.stackTraceLimit = stackTraceLimit;
  }
}
