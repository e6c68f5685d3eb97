/* The state and the utilities that all files of the shim use. This file uses none of them. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>
#include "shim.h"

struct shared *shared;
bool is_standby;

double read_clock_ms(clockid_t clock) {
  struct timespec now;
  clock_gettime(clock, &now);
  return (double)now.tv_sec * 1e3 + (double)now.tv_nsec / 1e6;
}

size_t sum_bytes(const struct iovec *iov, size_t count) {
  size_t bytes = 0;
  for (size_t index = 0; index < count; index++) {
    bytes += iov[index].iov_len;
  }
  return bytes;
}

void *map_shared_memory(const char *name, size_t bytes, int *fd) {
  *fd = memfd_create(name, MFD_CLOEXEC | MFD_ALLOW_SEALING);
  bool is_open = *fd >= 0 && ftruncate(*fd, (off_t)bytes) == 0 && syscall(SYS_fcntl, *fd, F_ADD_SEALS, F_SEAL_SHRINK) == 0;
  void *at = is_open ? (void *)syscall(SYS_mmap, nullptr, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, *fd, (off_t)0) : MAP_FAILED;
  if (at == MAP_FAILED && *fd >= 0) {
    syscall(SYS_close, *fd); /* Not close, which write-ring.c replaces. */
  }
  return at == MAP_FAILED ? nullptr : at;
}
