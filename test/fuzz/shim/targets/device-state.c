/* The device state that QEMU writes: its sparse form expands to the same bytes, however the writes are divided. */
#define _GNU_SOURCE
#include <sys/mman.h>
#include "driver.h"

bool runstate_is_running(void) {
  return false;
}

bool fuzz(void) {
  /* A file instead of a pipe, which would need a reader. Some states exceed the shim's buffer. */
  int file = memfd_create("state", 0), fd = dup(file);
  struct iovec state = draw_bytes(1 + draw(draw(20) ? 20000 : 3 << 20)), parts[PARTS];
  split_bytes(state, parts);
  ssize_t first = write_sparse_state(fd, parts, 1);
  CHECK(first + write_sparse_state(fd, parts + 1, PARTS - 1) == (ssize_t)state.iov_len && close(fd) == 0);

  uint8_t *expanded = calloc(1, state.iov_len);
  size_t at = 0, omitted = 0;
  CHECK(lseek(file, 0, SEEK_SET) == 0);
  for (uint32_t record[2]; read(file, record, sizeof record) == sizeof record; at += record[1]) {
    at += record[0];
    omitted += record[0];
    CHECK(at + record[1] <= state.iov_len && read(file, expanded + at, record[1]) == record[1]);
  }
  CHECK(is_equal((struct iovec){ expanded, at }, state));
  return omitted > 0;
}
