/* Detects a checkpoint that QEMU's monitor takes: QEMU opens the engine's FIFO once it has paused the VM and drained its disks. */
#define _GNU_SOURCE
#undef _FORTIFY_SOURCE /* It would define open64 inline. */
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>
#include "shim.h"

static bool is_checkpoint_fifo(const char *path, int flags) {
  const char *name = strrchr(path, '/');
  return (flags & O_ACCMODE) == O_WRONLY && name != nullptr && strcmp(name, "/state.fifo") == 0;
}

int open64(const char *path, int flags, ...) {
  va_list rest;
  va_start(rest, flags);
  mode_t mode = (flags & O_CREAT) || (flags & O_TMPFILE) == O_TMPFILE ? va_arg(rest, mode_t) : 0;
  va_end(rest);
  if (shared && is_checkpoint_fifo(path, flags)) {
    apply_device_shortcuts();
    if (!prepare_memory_checkpoint()) {
      errno = ENOTRECOVERABLE; /* QEMU fails the command and resumes the VM. device-state.ts recognizes this error. */
      return -1;
    }
  }
  return (int)syscall(SYS_openat, AT_FDCWD, path, flags, mode);
}
