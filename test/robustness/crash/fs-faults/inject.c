// An LD_PRELOAD library that traces the file-system calls below one directory and fails one of them. It sits below
// Node.js, so it also covers worker threads and LMDB. Linux with glibc only.
//
//   FAULT_DIR         only calls on this directory and below count
//   FAULT_TRACE       file that receives a line per call, such as "fsync /member/store/gen-#" (numbers become #)
//   FAULT_CALL        the line of the call to fail
//   FAULT_OCCURRENCE  which occurrence of that line, from 1
//   FAULT_WHILE       if set, every occurrence fails while this file exists
//   FAULT_BAD_TEXT    if set, only a read whose result contains this text counts, like one of a bad sector
//   FAULT_ERRNO       the error to return; 0 sends SIGKILL instead
#define _GNU_SOURCE
#include <ctype.h>
#include <dlfcn.h>
#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static const char *dir, *target, *switch_file, *bad_text;
static FILE *trace;
static int remaining, error;

__attribute__((constructor)) static void configure(void) {
  trace = fopen(getenv("FAULT_TRACE"), "w");
  setlinebuf(trace);
  target = getenv("FAULT_CALL");
  remaining = atoi(getenv("FAULT_OCCURRENCE"));
  switch_file = getenv("FAULT_WHILE");
  bad_text = getenv("FAULT_BAD_TEXT");
  error = atoi(getenv("FAULT_ERRNO"));
  dir = getenv("FAULT_DIR");
}

static int path_fails(const char *call, const char *path) {
  if (!dir || strncmp(path, dir, strlen(dir)) != 0) return 0;
  char line[PATH_MAX + 32];
  char *end = line + sprintf(line, "%s ", call);
  for (const char *c = path + strlen(dir); *c; c++) {
    if (!isdigit(*c)) *end++ = *c;
    else if (end[-1] != '#') *end++ = '#';
  }
  *end = 0;
  fprintf(trace, "%s\n", line);
  if (strcmp(line, target) != 0) return 0;
  if (switch_file ? access(switch_file, F_OK) != 0 : __atomic_sub_fetch(&remaining, 1, __ATOMIC_SEQ_CST) != 0) return 0;
  fprintf(trace, "injected\n");
  if (error == 0) raise(SIGKILL);
  errno = error;
  return 1;
}

static int fd_fails(const char *call, int fd) {
  char link[32], path[PATH_MAX] = {0};
  sprintf(link, "/proc/self/fd/%d", fd);
  return readlink(link, path, sizeof path - 1) > 0 && path_fails(call, path);
}

// Every wrapped function takes at most four integer or pointer arguments, which 64-bit ABIs pass in registers.
#define WRAP(symbol, call, type, fails)                                              \
  long wrap_##symbol(type, long, long, long) __asm__(#symbol);                       \
  long wrap_##symbol(type a, long b, long c, long d) {                               \
    if (fails(call, a)) return -1;                                                   \
    return ((long (*)(type, long, long, long))dlsym(RTLD_NEXT, #symbol))(a, b, c, d); \
  }
#define BY_PATH(symbol, call) WRAP(symbol, call, const char *, path_fails)
#define BY_FD(symbol, call) WRAP(symbol, call, int, fd_fails)

#define READ(symbol)                                                                                      \
  long wrap_##symbol(int, char *, long, long) __asm__(#symbol);                                           \
  long wrap_##symbol(int fd, char *buffer, long length, long offset) {                                    \
    if (!bad_text && fd_fails("read", fd)) return -1;                                                     \
    long count = ((long (*)(int, char *, long, long))dlsym(RTLD_NEXT, #symbol))(fd, buffer, length, offset); \
    int is_bad = bad_text && count > 0 && memmem(buffer, count, bad_text, strlen(bad_text));              \
    return is_bad && fd_fails("read", fd) ? -1 : count;                                                   \
  }

BY_PATH(open, "open")
BY_PATH(open64, "open")
BY_PATH(mkdir, "mkdir")
BY_PATH(rename, "rename")
BY_PATH(unlink, "unlink")
// Node.js implements rmSync of a file with remove, whose call of unlink stays inside libc.
BY_PATH(remove, "unlink")
BY_PATH(rmdir, "rmdir")
BY_PATH(scandir64, "readdir")
BY_PATH(statfs64, "statfs")
READ(pread)
READ(pread64)
BY_FD(write, "write")
BY_FD(writev, "write")
BY_FD(pwrite, "write")
BY_FD(pwrite64, "write")
BY_FD(pwritev, "write")
BY_FD(pwritev64, "write")
BY_FD(ftruncate, "truncate")
BY_FD(ftruncate64, "truncate")
BY_FD(fsync, "fsync")
BY_FD(fdatasync, "fsync")
