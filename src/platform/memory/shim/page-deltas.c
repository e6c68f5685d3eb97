/*
 * The loops of the delta encoder (src/replication/engine/session/sent-pages.ts). They run in the engine, on its main thread and its
 * own memory. Vectors of 16 bytes need no CPU feature beyond the architecture's baseline.
 */
#include <stdbool.h>
#include <stdint.h>
#include <string.h>

enum { PAGE_BYTES = 4096, BLOCK_BYTES = 64, MASK_BLOCKS = 32, MASK_BYTES = MASK_BLOCKS * BLOCK_BYTES };
enum { ACTION_SEND, ACTION_STORE, ACTION_COMPARE, ACTIONS = 4 };

typedef uint64_t vector __attribute__((vector_size(16), aligned(1), may_alias));

static inline bool differs(const uint8_t *one, const uint8_t *other) {
  const vector *a = (const vector *)one, *b = (const vector *)other;
  vector bits = (a[0] ^ b[0]) | (a[1] ^ b[1]) | (a[2] ^ b[2]) | (a[3] ^ b[3]);
  return (bits[0] | bits[1]) != 0;
}

/* Appends the blocks that differ to `*changes`, brings `sent` up to date, and returns their mask. Prefetches as much of `next`. */
static uint32_t collect_changes(const uint8_t *data, uint8_t *sent, size_t blocks, const uint8_t *next, uint8_t **changes) {
  uint32_t mask = 0;
  for (size_t block = 0; block < blocks; block++) {
    __builtin_prefetch(next + block * BLOCK_BYTES, 0, 2);
    mask |= (uint32_t)differs(data + block * BLOCK_BYTES, sent + block * BLOCK_BYTES) << block;
  }
  for (uint32_t left = mask; left != 0; left &= left - 1, *changes += BLOCK_BYTES) {
    size_t at = (size_t)__builtin_ctz(left) * BLOCK_BYTES;
    memcpy(*changes, data + at, BLOCK_BYTES);
    memcpy(sent + at, data + at, BLOCK_BYTES);
  }
  return mask;
}

/* Stores a mask for every 32 blocks, and returns the number of blocks in `changes`. */
uint32_t twinrun_compare_blocks(const uint8_t *data, uint8_t *sent, uint32_t count, uint32_t *masks, uint8_t *changes) {
  uint8_t *end = changes;
  for (size_t first = 0; first < count; first += MASK_BLOCKS) {
    size_t at = first * BLOCK_BYTES, blocks = count - first < MASK_BLOCKS ? count - first : MASK_BLOCKS;
    bool is_same = memcmp(data + at, sent + at, blocks * BLOCK_BYTES) == 0; /* Faster, and true for most of a device state. */
    *masks++ = is_same ? 0 : collect_changes(data + at, sent + at, blocks, sent + at, &end);
  }
  return (uint32_t)((end - changes) / BLOCK_BYTES);
}

/*
 * `plan` has an action for each page, plus ACTIONS times its slot in `cache`. A page that is compared gets two masks. The others move
 * together at the beginning of `pages`. Returns the number of blocks in `changes`.
 */
uint32_t twinrun_sort_pages(uint8_t *pages, const uint32_t *plan, uint32_t count, uint8_t *cache, uint32_t *masks,
                            uint8_t *changes) {
  uint8_t *end = changes, *full = pages;
  for (size_t index = 0; index < count; index++, pages += PAGE_BYTES) {
    uint8_t *sent = cache + (size_t)(plan[index] / ACTIONS) * PAGE_BYTES;
    if (plan[index] % ACTIONS == ACTION_COMPARE) {
      const uint8_t *next = cache + (size_t)(plan[index + 1 < count ? index + 1 : index] / ACTIONS) * PAGE_BYTES;
      *masks++ = collect_changes(pages, sent, MASK_BLOCKS, next, &end);
      *masks++ = collect_changes(pages + MASK_BYTES, sent + MASK_BYTES, MASK_BLOCKS, next + MASK_BYTES, &end);
      continue;
    }
    if (plan[index] % ACTIONS == ACTION_STORE) {
      memcpy(sent, pages, PAGE_BYTES);
    }
    if (full != pages) {
      memcpy(full, pages, PAGE_BYTES);
    }
    full += PAGE_BYTES;
  }
  return (uint32_t)((end - changes) / BLOCK_BYTES);
}
