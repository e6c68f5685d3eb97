/* The disk data that the engine passes to its routines: each unit that is not zero is hashed, and a list is written in full. */
#include "engine-routines.c"
#include <sys/mman.h>
#include "driver.h"

/* Zero only for zeros, like the hash of a unit that is skipped. */
uint8_t *SHA256(const uint8_t *data, size_t bytes, uint8_t *digest) {
  uint64_t sum = 0;
  for (size_t at = 0; at < bytes; at++) {
    sum += data[at] * (at + 1);
  }
  return memcpy(memset(digest, 0, 2 * HASH_BYTES), &sum, sizeof sum);
}

bool fuzz(void) {
  struct iovec data = draw_bytes(1 + draw(20000)), written = draw_bytes(data.iov_len);
  uint32_t unit_bytes = 1 + draw(2000), count = (uint32_t)((data.iov_len + unit_bytes - 1) / unit_bytes);
  uint8_t *hashes = calloc(count, HASH_BYTES), digest[2 * HASH_BYTES];
  struct write *writes = calloc(count, sizeof *writes);
  CHECK(twinrun_hash_units(data.iov_base, data.iov_len, unit_bytes, hashes) == 0);
  for (size_t unit = 0, at = 0; unit < count; unit++, at += unit_bytes) {
    writes[unit] = (struct write){ (uint8_t *)data.iov_base + at, unit + 1 < count ? unit_bytes : data.iov_len - at, at };
    CHECK(memcmp(hashes + unit * HASH_BYTES, SHA256(writes[unit].data, writes[unit].bytes, digest), HASH_BYTES) == 0);
  }
  int fd = memfd_create("disk", 0);
  CHECK(twinrun_write_list(fd, writes, count) == (int)count);
  CHECK(read(fd, written.iov_base, written.iov_len) == (ssize_t)data.iov_len && is_equal(written, data));
  return count > 1;
}
