/*
 * Omits the zeros from a device state that QEMU saves into a checkpoint's FIFO. They are most of it: see virtio-queues.c.
 *
 * An engine that can read the result sets the FIFO's sticky bit (src/platform/qemu/sparse-state.ts). The stream is a sequence of
 * records: {u32 zeros, u32 bytes} followed by `bytes` of data, which come after that many zeros.
 *
 * The records are written when QEMU closes the FIFO, so that it gathers all of its state while the engine copies memory. That
 * write must block until the engine has finished, so empty records make it longer than the pipe's capacity.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>
#include "shim.h"

enum { BLOCK_BYTES = 256, BUFFER_BYTES = 1 << 20 };

struct record {
  uint32_t zeros, bytes;
} __attribute__((packed));

extern bool runstate_is_running(void) QEMU_SYMBOL;

/* QEMU saves under its big lock, so there is one stream at a time. */
static int pipe_fd = -1;
static uint8_t buffer[BUFFER_BYTES];
static size_t buffered_bytes, piped_bytes;
/* The last record in the buffer, which may still grow. */
static struct record *last;

static bool flush(void) {
  for (size_t done = 0; done < buffered_bytes;) {
    long bytes = syscall(SYS_write, pipe_fd, buffer + done, buffered_bytes - done);
    if (bytes < 0 && errno != EINTR) {
      return false;
    }
    done += bytes < 0 ? 0 : (size_t)bytes;
  }
  piped_bytes += buffered_bytes;
  buffered_bytes = 0;
  last = NULL;
  return true;
}

static bool reserve(void) {
  return buffered_bytes + sizeof *last + BLOCK_BYTES <= BUFFER_BYTES || flush();
}

static void begin_record(void) {
  last = memset(buffer + buffered_bytes, 0, sizeof *last);
  buffered_bytes += sizeof *last;
}

static void append_block(const uint8_t *data, size_t bytes) {
  bool is_zero = data[0] == 0 && memcmp(data, data + 1, bytes - 1) == 0;
  if (last == NULL || (is_zero && last->bytes > 0)) {
    begin_record();
  }
  if (is_zero) {
    last->zeros += (uint32_t)bytes;
    return;
  }
  memcpy(buffer + buffered_bytes, data, bytes);
  buffered_bytes += bytes;
  last->bytes += (uint32_t)bytes;
}

bool is_sparse_pipe(const struct stat *file) {
  return uses_speedups && S_ISFIFO(file->st_mode) && (file->st_mode & S_ISVTX) && runstate_is_running != NULL;
}

ssize_t write_sparse_state(int fd, const struct iovec *iov, int count) {
  if (fd != pipe_fd) {
    pipe_fd = fd;
    buffered_bytes = piped_bytes = 0;
    last = NULL;
  }
  size_t total = 0;
  for (int i = 0; i < count; total += iov[i++].iov_len) {
    for (size_t at = 0, bytes = iov[i].iov_len; at < bytes; at += BLOCK_BYTES) {
      if (!reserve()) {
        return -1;
      }
      append_block((const uint8_t *)iov[i].iov_base + at, bytes - at < BLOCK_BYTES ? bytes - at : BLOCK_BYTES);
    }
  }
  return (ssize_t)total;
}

static bool finish_stream(void) {
  /* QEMU closes the file before it starts the VM. Otherwise a blocked write would not prove that the VM was paused. */
  if (runstate_is_running()) {
    errno = EBUSY;
    return false;
  }
  for (long capacity = syscall(SYS_fcntl, pipe_fd, F_GETPIPE_SZ); (long)(piped_bytes + buffered_bytes) <= capacity;) {
    if (!reserve()) {
      return false;
    }
    begin_record();
  }
  return flush();
}

int close(int fd) {
  if (fd < 0 || fd != pipe_fd) {
    return (int)syscall(SYS_close, fd);
  }
  bool is_complete = finish_stream();
  pipe_fd = -1;
  return syscall(SYS_close, fd) == 0 && is_complete ? 0 : -1;
}
