/*
 * Loops for the engine, which loads this library too and runs them on worker threads (../engine-routines.ts). In JavaScript each
 * iteration would have to pass through the main thread, and that costs more than the iteration itself. QEMU does not use them.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <linux/futex.h>
#include <linux/userfaultfd.h>
#include <stdint.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { HASH_BYTES = 16 };
enum { LIST_QUEUED, LIST_RUNNING, LIST_DONE };

struct write {
  const uint8_t *data;
  uint64_t bytes, offset;
};

/* OpenSSL's, from the Node binary. */
[[gnu::weak]] extern uint8_t *SHA256(const uint8_t *data, size_t bytes, uint8_t *digest);

/* Returns the number of complete writes before the first short one, or a negative errno. NFS reports a lost write only once. */
int twinrun_write_list(int fd, const struct write *writes, uint32_t count) {
  for (uint32_t done = 0; done < count; done++) {
    /* Not pwrite, which this library replaces. */
    long bytes = syscall(SYS_pwrite64, fd, writes[done].data, writes[done].bytes, writes[done].offset);
    if (bytes != (long)writes[done].bytes) {
      return bytes < 0 && errno != EINTR ? -errno : (int)done;
    }
  }
  return (int)count;
}

/* The same, and syncs the file if all writes are complete. */
int twinrun_write_durably(int fd, const struct write *writes, uint32_t count) {
  int done = twinrun_write_list(fd, writes, count);
  return done != (int)count || syscall(SYS_fdatasync, fd) == 0 ? done : -errno;
}

/* Stores half of a SHA-256 for each unit that is not all zeros. The last unit may be short. Returns -1 on failure. */
int twinrun_hash_units(const uint8_t *data, size_t bytes, size_t unit_bytes, uint8_t *hashes) {
  for (size_t at = 0; at < bytes; at += unit_bytes, hashes += HASH_BYTES) {
    size_t length = bytes - at < unit_bytes ? bytes - at : unit_bytes;
    uint8_t digest[2 * HASH_BYTES];
    if (data[at] == 0 && memcmp(data + at, data + at + 1, length - 1) == 0) {
      continue;
    }
    if (!SHA256 || !SHA256(data + at, length, digest)) {
      return -1;
    }
    memcpy(hashes, digest, HASH_BYTES);
  }
  return 0;
}

/*
 * Runs UFFDIO_COPY for each request, unless another thread has started the list; the kernel stores the results in the requests.
 * Returns when the list is done in either case. So the main thread can finish a list that is queued behind other work.
 */
int twinrun_copy_list(int userfaultfd, struct uffdio_copy *requests, uint32_t count, uint32_t *state) {
  uint32_t queued = LIST_QUEUED;
  if (__atomic_compare_exchange_n(state, &queued, LIST_RUNNING, false, __ATOMIC_SEQ_CST, __ATOMIC_SEQ_CST)) {
    for (uint32_t index = 0; index < count; index++) {
      syscall(SYS_ioctl, userfaultfd, UFFDIO_COPY, &requests[index]);
    }
    __atomic_store_n(state, LIST_DONE, __ATOMIC_SEQ_CST);
    syscall(SYS_futex, state, FUTEX_WAKE_PRIVATE, 1);
  }
  while (__atomic_load_n(state, __ATOMIC_SEQ_CST) != LIST_DONE) {
    syscall(SYS_futex, state, FUTEX_WAIT_PRIVATE, LIST_RUNNING, nullptr);
  }
  return 0;
}
