/*
 * Output gate: depending on `mode`, a packet that QEMU writes to a tap is passed, buffered in a shared-memory ring, or dropped. Only
 * the engine (../output-gate.ts) releases buffered packets, so none leave if the engine dies.
 *
 * Ring: `head`, `released` and `tail` are byte counters modulo 2^32, whose low bits are the offset in the ring. A record is {u32
 * bytes, u32 fd} followed by the packet, padded to 8 bytes; bytes = SKIP means "wrap to the start". QEMU advances `head`. The
 * engine advances `released` *before* it writes a packet (at-most-once delivery, even if the engine dies in between) and `tail`
 * afterwards (so that the space is not reused during the write).
 *
 * Lock: QEMU holds `lock` while it writes one packet, because iothreads may write to taps without QEMU's big lock. The engine
 * takes it only to open the gate, so that no packet overtakes the buffered ones. QEMU never blocks on the engine: after a bounded
 * spin it gets EAGAIN, queues the packet and retries, as with a full tap.
 *
 * Lease: in this mode packets pass until `lease_ends_at` and are buffered afterwards, so the gate closes if the engine dies or
 * hangs. While any packet is buffered, later ones are buffered too, to preserve their order. MODE_CONFIRMED is a lease that also
 * buffers packets while the write ring has records that have completed, and that the standby has not acknowledged. It is a mode of
 * its own so that an engine without the ring never waits for one.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <sched.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>
#include "shim.h"

#define SKIP 0xffffffffu

static bool is_tap(const struct stat *file) {
  return S_ISCHR(file->st_mode) && file->st_rdev == makedev(10, 200);
}

static bool try_lock(void) {
  for (int tries = 0; tries < 2000; tries++) {
    uint32_t expected = LOCK_FREE;
    if (__atomic_compare_exchange_n(&shared->lock, &expected, LOCK_QEMU, false, __ATOMIC_SEQ_CST, __ATOMIC_RELAXED)) {
      return true;
    }
    sched_yield();
  }
  return false;
}

/* QEMU retries as soon as the tap is writable, which it always is. The short sleep avoids a busy loop. */
static ssize_t retry_later(void) {
  nanosleep(&(struct timespec){ .tv_nsec = 200000 }, nullptr);
  errno = EAGAIN;
  return -1;
}

static bool buffer_packet(int fd, const struct iovec *iov, int count, uint32_t bytes) {
  uint8_t *ring = (uint8_t *)shared + RING_OFFSET;
  uint32_t head = shared->head, size = shared->ring_bytes, needed = 8 + ((bytes + 7) & ~7u);
  uint32_t to_end = size - (head & (size - 1)), skip = needed > to_end ? to_end : 0;
  if (needed + skip > size - (head - __atomic_load_n(&shared->tail, __ATOMIC_SEQ_CST))) {
    __atomic_add_fetch(&shared->full, 1, __ATOMIC_RELAXED);
    return false;
  }
  if (skip) {
    memcpy(ring + (head & (size - 1)), &(uint32_t[2]){ SKIP, 0 }, 8);
    head += skip;
  }
  uint8_t *at = ring + (head & (size - 1));
  memcpy(at, &(uint32_t[2]){ bytes, (uint32_t)fd }, 8);
  at += 8;
  /* Gather the iovec (vnet header, fragments) into one record, because a tap expects one packet per write. */
  for (int i = 0; i < count; i++) {
    if (iov[i].iov_len > 0) {
      at = mempcpy(at, iov[i].iov_base, iov[i].iov_len);
    }
  }
  __atomic_add_fetch(&shared->packets_in, 1, __ATOMIC_RELAXED);
  __atomic_store_n(&shared->head, head + needed, __ATOMIC_SEQ_CST);
  return true;
}

static bool is_gate_open(uint32_t mode) {
  struct timespec now;
  bool is_leased = mode == MODE_LEASED || (mode == MODE_CONFIRMED && are_writes_confirmed());
  if (!is_leased || shared->head != __atomic_load_n(&shared->tail, __ATOMIC_SEQ_CST) || clock_gettime(CLOCK_MONOTONIC, &now) != 0) {
    return mode == MODE_OPEN;
  }
  return __atomic_load_n(&shared->lease_ends_at, __ATOMIC_SEQ_CST) > (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* Takes the timestamp here, so that the measured latency includes the engine's scheduling delay. */
static void wake_engine(void) {
  struct timespec now = { 0 };
  if (__atomic_load_n(&shared->armed, __ATOMIC_SEQ_CST) && __atomic_exchange_n(&shared->armed, 0, __ATOMIC_SEQ_CST)) {
    clock_gettime(CLOCK_MONOTONIC, &now);
    __atomic_store_n(&shared->output_since, (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec, __ATOMIC_SEQ_CST);
    eventfd_write(shared->wake_fd, 1);
  }
}

static ssize_t gate_packet(int fd, const struct iovec *iov, int count) {
  size_t bytes = sum_bytes(iov, count < 0 ? 0 : (size_t)count);
  if (!try_lock()) {
    return retry_later();
  }
  ssize_t result = (ssize_t)bytes;
  bool is_full = false;
  uint32_t mode = __atomic_load_n(&shared->mode, __ATOMIC_SEQ_CST);
  if (is_gate_open(mode)) {
    result = syscall(SYS_writev, fd, iov, count);
  } else if (mode == MODE_CLOSED) {
    __atomic_add_fetch(&shared->dropped, 1, __ATOMIC_RELAXED);
  } else if (bytes > shared->ring_bytes / 4) { /* Larger than a tap's maximum of 64 KiB. */
    errno = EMSGSIZE;
    result = -1;
  } else {
    is_full = !buffer_packet(fd, iov, count, (uint32_t)bytes);
  }
  int error = errno;
  if (result >= 0 && !is_full && mode != MODE_CLOSED) {
    __atomic_store_n(&shared->packets_sent, shared->packets_sent + 1, __ATOMIC_RELAXED); /* The lock admits one writer. */
  }
  __atomic_store_n(&shared->lock, LOCK_FREE, __ATOMIC_SEQ_CST);
  wake_engine();
  errno = error;
  return is_full ? retry_later() : result;
}

ssize_t writev(int fd, const struct iovec *iov, int count) {
  if (is_capture_stream(fd)) {
    return write_capture_stream(iov, count);
  }
  struct stat file;
  return shared && syscall(SYS_fstat, fd, &file) == 0 && is_tap(&file) ? gate_packet(fd, iov, count)
                                                                       : syscall(SYS_writev, fd, iov, count);
}

ssize_t write(int fd, const void *from, size_t bytes) {
  /* Shorter than an Ethernet header: mostly eventfds, which are too frequent for an fstat each. */
  struct stat file;
  return shared && bytes >= 14 && syscall(SYS_fstat, fd, &file) == 0 && is_tap(&file)
           ? gate_packet(fd, &(struct iovec){ (void *)from, bytes }, 1)
           : syscall(SYS_write, fd, from, bytes);
}
