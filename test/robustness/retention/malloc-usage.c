// A Node.js addon that exports the number of bytes that malloc has handed out. The resident size cannot show a small leak,
// because the leak first fills the memory that the C library has kept for reuse. Needs glibc 2.33.
#include <malloc.h>
#include <stddef.h>

// Node-API is a stable ABI, and the npm package `node` has no headers.
typedef void *napi_env, *napi_value;
int napi_create_double(napi_env, double, napi_value *);
int napi_create_function(napi_env, const char *, size_t, napi_value (*)(napi_env, void *), void *, napi_value *);

static napi_value malloc_usage(napi_env env, void *call) {
  struct mallinfo2 info = mallinfo2();
  napi_value bytes = NULL;
  napi_create_double(env, info.uordblks + info.hblkhd, &bytes);
  return bytes;
}

napi_value napi_register_module_v1(napi_env env, napi_value exports) {
  napi_value function = NULL;
  napi_create_function(env, "", 0, malloc_usage, NULL, &function);
  return function;
}
