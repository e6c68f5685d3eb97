/*
 * Activity log: makes a mark durable for each extent of an image before QEMU writes there, so that only the marked extents
 * have to be copied after a power loss. The engine cannot do that: QEMU's mirror writes to the image before it notifies its target.
 *
 * The shim writes the marks itself, into a file beside the image, so the VM does not depend on a running engine. Only the engine
 * removes marks (replication/engine/changes/activity-log.ts). The file has two tables of one byte per extent, and the parity
 * of `generation` selects the one that the shim writes. So the two processes never write the same byte, and need no common lock.
 *
 * A mark costs a sync. If those take more than a small share of the time, each mark covers more extents, up to the whole image.
 * Scattered writes then cost a longer resync after a power loss instead of the VM's speed.
 *
 * The file also holds a time shortly after QEMU's last write. An image with a later modification time was changed by someone else.
 *
 * State is shared through the memfd "twinrun-activity", a `struct activity` that is mirrored in activity-slots.ts. It is absent
 * if a disk uses io_uring, whose requests are not system calls.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/aio_abi.h>
#include <linux/futex.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>
#include "shim.h"

enum { SLOTS = 64, EXTENTS = 16384, DEADLINE_OFFSET = 512, TABLES_OFFSET = 4096 };
/* Syncs may take 1/25 of the time, and CREDIT_NS more in a burst. Beyond that, marks double in width after every few. */
enum { TIME_SHARE = 25, CREDIT_NS = 100000000, MARKS_PER_DOUBLING = 8, DOUBLINGS_MAX = 14 };
enum { DEADLINE_NS = 600000000, RENEWAL_NS = 100000000 };

struct slot {
  uint64_t device, inode, log_inode;
  uint32_t extent_shift;    /* 24 */
  uint32_t generation;      /* 28: 0 while nothing is logged */
  uint32_t request, served; /* 32: differ while the shim has to open `path` */
  uint32_t error;           /* 40: errno of the log's file; written by QEMU */
  char path[4052];          /* 44 */
  uint32_t marked[EXTENTS]; /* 4096: the generation in whose table the extent is durably marked */
  uint8_t written[EXTENTS]; /* 69632: a hint for the engine, which clears it */
};
struct activity {
  uint32_t slot_count, requests, last_generation; /* written by the engine */
  uint32_t pad[1021];
  struct slot slots[SLOTS];
};
static_assert(offsetof(struct activity, slots[1].marked) == 4096 + 86016 + 4096, "layout is shared with activity-slots.ts");

static struct activity *activity;
static struct log {
  uint32_t lock;
  int fd;
  int64_t deadline_ns, paid_until_ns;
  uint32_t excess; /* recent marks beyond the time share */
} logs[SLOTS];

#define LOAD(field) __atomic_load_n(&(field), __ATOMIC_ACQUIRE)
#define STORE(field, value) __atomic_store_n(&(field), value, __ATOMIC_RELEASE)

/* Not a pthread mutex, whose trylock needs glibc 2.34. */
static bool try_lock_log(struct log *log) {
  return __atomic_exchange_n(&log->lock, 1, __ATOMIC_ACQUIRE) == 0;
}

static void lock_log(struct log *log) {
  while (!try_lock_log(log)) {
    syscall(SYS_futex, &log->lock, FUTEX_WAIT_PRIVATE, 1, nullptr);
  }
}

static void unlock_log(struct log *log) {
  STORE(log->lock, 0);
  syscall(SYS_futex, &log->lock, FUTEX_WAKE_PRIVATE, 1);
}

void init_activity_log(char **arguments) {
  for (; *arguments != nullptr; arguments++) {
    if (strstr(*arguments, "io_uring") != nullptr) {
      return;
    }
  }
  for (int index = 0; index < SLOTS; index++) {
    logs[index] = (struct log){ .fd = -1 };
  }
  int fd;
  activity = map_shared_memory("twinrun-activity", sizeof *activity, &fd);
}

static void open_log(struct slot *slot, struct log *log) {
  struct stat file;
  if (log->fd >= 0) {
    close(log->fd);
  }
  /* An empty path closes the log. The error then stops a thread that has still seen a generation. */
  log->fd = (int)syscall(SYS_openat, AT_FDCWD, slot->path, O_WRONLY | O_CLOEXEC | O_NOFOLLOW);
  STORE(log->deadline_ns, 0);
  STORE(slot->error, log->fd < 0 || syscall(SYS_fstat, log->fd, &file) != 0 ? errno : file.st_ino != slot->log_inode ? ESTALE : 0);
}

void open_activity_logs(void) {
  static uint32_t seen;
  uint32_t requests = activity ? LOAD(activity->requests) : 0;
  if (requests == LOAD(seen)) {
    return;
  }
  int saved = errno;
  bool is_done = true;
  for (uint32_t index = 0; index < LOAD(activity->slot_count) && index < SLOTS; index++) {
    struct slot *slot = &activity->slots[index];
    uint32_t request = LOAD(slot->request);
    if (request == LOAD(slot->served)) {
      continue;
    }
    /* The monitor must not wait for a thread that is stuck on its volume. */
    if (!try_lock_log(&logs[index])) {
      is_done = false;
      continue;
    }
    open_log(slot, &logs[index]);
    STORE(slot->served, request);
    unlock_log(&logs[index]);
  }
  if (is_done) {
    STORE(seen, requests);
  }
  errno = saved;
}

static int64_t now_ns(clockid_t clock) {
  struct timespec time;
  clock_gettime(clock, &time);
  return time.tv_sec * 1000000000ll + time.tv_nsec;
}

static bool is_marked(struct slot *slot, uint32_t generation, uint32_t from, uint32_t to) {
  while (from < to && LOAD(slot->marked[from]) == generation) {
    from++;
  }
  return from == to;
}

/* Also true after the clock was set back, which would leave later changes of the image undetected. */
static bool needs_deadline(struct log *log) {
  int64_t left_ns = LOAD(log->deadline_ns) - now_ns(CLOCK_REALTIME);
  return left_ns < RENEWAL_NS || left_ns > DEADLINE_NS;
}

static bool write_fully(int fd, const void *data, size_t bytes, off_t offset) {
  errno = ENOSPC; /* The reason for a short write. */
  return syscall(SYS_pwrite64, fd, data, bytes, offset) == (long)bytes;
}

/* Makes marks for the extents [from, to), which may be none, and a new deadline durable. */
static bool write_log(struct slot *slot, struct log *log, uint32_t generation, uint32_t from, uint32_t to) {
  static const uint8_t marks[EXTENTS]; /* Zero means marked, so that a page that the file system loses adds marks. */
  int64_t started_ns = now_ns(CLOCK_MONOTONIC), deadline_ns = now_ns(CLOCK_REALTIME) + DEADLINE_NS;
  if (log->paid_until_ns <= started_ns) {
    log->paid_until_ns = started_ns;
    log->excess = 0;
  }
  if (from < to) {
    bool is_over = log->paid_until_ns - started_ns > (int64_t)CREDIT_NS * TIME_SHARE;
    log->excess += is_over ? log->excess < MARKS_PER_DOUBLING * DOUBLINGS_MAX : -(log->excess > 0);
    uint32_t width = 1u << (log->excess / MARKS_PER_DOUBLING);
    from &= -width;
    to = (to + width - 1) & -width;
  }
  bool renews = needs_deadline(log);
  if ((from < to && !write_fully(log->fd, marks, to - from, TABLES_OFFSET + (generation & 1) * EXTENTS + from))
      || (renews && !write_fully(log->fd, &deadline_ns, sizeof deadline_ns, DEADLINE_OFFSET))
      || syscall(SYS_fdatasync, log->fd) != 0) {
    return false;
  }
  if (renews) {
    STORE(log->deadline_ns, deadline_ns);
  }
  for (; from < to; from++) {
    STORE(slot->marked[from], generation);
  }
  /* The debt is limited, so that one stall of the volume does not widen the marks for minutes. */
  int64_t ended_ns = now_ns(CLOCK_MONOTONIC), limit_ns = ended_ns + 2ll * CREDIT_NS * TIME_SHARE;
  log->paid_until_ns += (ended_ns - started_ns) * TIME_SHARE;
  log->paid_until_ns = log->paid_until_ns < limit_ns ? log->paid_until_ns : limit_ns;
  return true;
}

/* Empties a log that cannot be written, so that nobody trusts it. If even that fails, the volume is broken. */
static bool abandon_log(struct slot *slot, struct log *log) {
  int error = errno;
  bool is_empty = syscall(SYS_ftruncate, log->fd, 0) == 0 && syscall(SYS_fsync, log->fd) == 0;
  if (is_empty) {
    STORE(slot->error, error);
  }
  errno = error;
  return is_empty;
}

static bool log_extents(struct slot *slot, struct log *log, uint32_t generation, uint64_t offset, uint64_t bytes) {
  uint32_t shift = LOAD(slot->extent_shift) & 63;
  uint64_t first = offset >> shift, last = (offset + bytes - 1) >> shift;
  /* The last extent also stands for whatever the image has grown by. */
  uint32_t from = first < EXTENTS ? (uint32_t)first : EXTENTS - 1, to = last < EXTENTS ? (uint32_t)last + 1 : EXTENTS;
  memset(slot->written + from, 1, to - from);
  if (!is_marked(slot, generation, from, to)) {
    lock_log(log);
  } else if (!needs_deadline(log) || !try_lock_log(log)) {
    return true;
  }
  /* Another thread may have done the work meanwhile. */
  to = is_marked(slot, generation, from, to) ? from : to;
  bool may_write = LOAD(slot->error) != 0 || (from == to && !needs_deadline(log)) || write_log(slot, log, generation, from, to)
                   || abandon_log(slot, log);
  unlock_log(log);
  return may_write;
}

bool log_activity(int fd, off_t offset, size_t bytes) {
  struct stat file;
  record_image_write(fd, offset, bytes);
  uint32_t count = activity ? LOAD(activity->slot_count) : 0;
  /* The file is identified each time, because QEMU reopens its images. */
  if (count == 0 || (ssize_t)bytes <= 0 || offset < 0 || syscall(SYS_fstat, fd, &file) != 0) {
    return true;
  }
  for (uint32_t index = 0; index < count && index < SLOTS; index++) {
    struct slot *slot = &activity->slots[index];
    uint32_t generation = LOAD(slot->generation);
    if (generation != 0 && slot->inode == file.st_ino && slot->device == file.st_dev && LOAD(slot->error) == 0) {
      return log_extents(slot, &logs[index], generation, (uint64_t)offset, bytes);
    }
  }
  return true;
}

/* ---- the calls with which QEMU's file driver changes an image; fallocate is in guest-memory.c ---- */

static bool log_vector(int fd, off_t offset, const struct iovec *iov, int count) {
  return log_activity(fd, offset, sum_bytes(iov, count < 0 ? 0 : (size_t)count));
}

ssize_t pwrite(int fd, const void *from, size_t bytes, off_t offset) {
  return log_activity(fd, offset, bytes) ? syscall(SYS_pwrite64, fd, from, bytes, offset) : -1;
}
[[gnu::alias("pwrite")]] ssize_t pwrite64(int fd, const void *from, size_t bytes, off_t offset);

ssize_t pwritev(int fd, const struct iovec *iov, int count, off_t offset) {
  return log_vector(fd, offset, iov, count) ? syscall(SYS_pwritev, fd, iov, count, offset, 0l) : -1;
}
[[gnu::alias("pwritev")]] ssize_t pwritev64(int fd, const struct iovec *iov, int count, off_t offset);

ssize_t pwritev2(int fd, const struct iovec *iov, int count, off_t offset, int flags) {
  return log_vector(fd, offset, iov, count) ? syscall(SYS_pwritev2, fd, iov, count, offset, 0l, flags) : -1;
}
[[gnu::alias("pwritev2")]] ssize_t pwritev64v2(int fd, const struct iovec *iov, int count, off_t offset, int flags);

static bool log_request(const struct iocb *request) {
  int fd = (int)request->aio_fildes;
  if (request->aio_lio_opcode == IOCB_CMD_PWRITEV) {
    return log_vector(fd, request->aio_offset, (const struct iovec *)request->aio_buf, (int)request->aio_nbytes);
  }
  return request->aio_lio_opcode != IOCB_CMD_PWRITE || log_activity(fd, request->aio_offset, request->aio_nbytes);
}

/* libaio's function, which returns a negative errno. An error belongs to the first request, so the batch ends before one. */
int io_submit(aio_context_t context, long count, struct iocb **requests) {
  /* A recent QEMU probes for this kind of flush. If that fails it calls fdatasync, where the write ring sees it. */
  if (count > 0 && requests[0]->aio_lio_opcode == IOCB_CMD_FDSYNC && has_write_ring()) {
    return -EINVAL;
  }
  long logged = 0;
  while (logged < count && log_request(requests[logged])) {
    logged++;
  }
  long submitted = logged == 0 && count > 0 ? -1 : syscall(SYS_io_submit, context, logged, requests);
  return submitted < 0 ? -errno : (int)submitted;
}
