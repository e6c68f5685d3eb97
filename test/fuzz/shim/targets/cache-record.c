/* Any device state: the space for the cache record is inside it, has only zeros, and ends the last section `globalstate`. */
#include "write-cache.c"
#include "driver.h"

bool fuzz(void) {
  enum { SURROUNDING_BYTES_MAX = 200 };
  uint8_t valid[RECORD_END + 2 * SURROUNDING_BYTES_MAX] = { 0 };
  size_t before = draw(SURROUNDING_BYTES_MAX), after = draw(3) ? draw(SURROUNDING_BYTES_MAX) : 0;
  memset(valid, SECTION[0], sizeof valid);
  memset(valid + before, 0, RECORD_END);
  memcpy(valid + before, SECTION, SECTION_BYTES);
  size_t bytes = before + RECORD_END + after, record_bytes = sizeof shared->cache_record;
  struct iovec whole = copy_bytes(valid, bytes), cut = copy_bytes(valid, 1 + draw(before + RECORD_END - 1));
  CHECK(find_cache_record_space(whole.iov_base, bytes) == before + RECORD_END - record_bytes);
  CHECK(find_cache_record_space(cut.iov_base, cut.iov_len) == 0);

  struct iovec mutated = mutate(valid, bytes);
  const uint8_t *state = mutated.iov_base;
  size_t at = find_cache_record_space(state, mutated.iov_len);
  for (size_t index = 0; at != 0 && index < record_bytes; index++) {
    CHECK(state[at + index] == 0);
  }
  CHECK(at == 0 || memcmp(state + at + record_bytes - RECORD_END, SECTION, SECTION_BYTES) == 0);
  return at != 0;
}
