/* The delta encoder (page-deltas.c). It runs in QEMU for the shim's checkpoints, and in the engine for all others. */
#ifndef TWINRUN_PAGE_DELTAS_H
#define TWINRUN_PAGE_DELTAS_H
#include <stdint.h>
#include <string.h>

enum { PAGE_BYTES = 4096, BLOCK_BYTES = 64, MASK_BLOCKS = 32, TABLE_PAGES = 16384, CACHE_PAGES_MAX = 16384 };
/* For each slot of the cache: the pages that are remembered as turned away, and the hashes for them. */
enum { REJECTED_PAGES = 2, REJECTED_HASHES = 32 };

/* The dirty pages of an epoch, mirrored in ../page-table.ts. A page that is not full has the mask of its changed blocks. */
struct page_table {
  uint32_t pages[TABLE_PAGES];
  uint32_t masks[2 * TABLE_PAGES];
  uint8_t is_full[TABLE_PAGES];
};

/* Says which page each slot of the cache has. Slots are numbered from 1, and those of one hash form a list. */
struct cache_index {
  uint32_t slots_count, filled_count, hand, rejected_count;
  uint16_t lists[CACHE_PAGES_MAX];
  struct cache_slot {
    uint32_t page;
    uint16_t next;
    bool is_used; /* written again since the hand last passed */
  } slots[1 + CACHE_PAGES_MAX];
  uint32_t rejected[CACHE_PAGES_MAX * REJECTED_HASHES / 32];
};
static_assert(sizeof(struct cache_index) <= 256 << 10, "sent-pages.ts allocates it");

struct page_sort {
  struct cache_index *index;
  uint8_t *cache;
  struct page_table *table;
  const uint8_t **addresses;
  uint32_t count;
  uint32_t full_from, full_to; /* These pages are sent in full even if they are cached. */
  uint8_t *full, *changes;     /* The output. Without `changes`, the changed blocks follow the full pages. */
};

void twinrun_clear_cache(struct cache_index *index, uint32_t slots_count);
[[gnu::visibility("hidden")]] void sort_pages(const struct page_sort *sort);

/* Vectors of 16 bytes need no CPU feature beyond the architecture's baseline. */
static inline bool block_differs(const uint8_t *one, const uint8_t *other) {
  typedef uint64_t vector [[gnu::vector_size(16), gnu::aligned(1), gnu::may_alias]];
  const vector *a = (const vector *)one, *b = (const vector *)other;
  vector bits = (a[0] ^ b[0]) | (a[1] ^ b[1]) | (a[2] ^ b[2]) | (a[3] ^ b[3]);
  return (bits[0] | bits[1]) != 0;
}

/* The CPU does not prefetch across pages, so this fetches the guest's next page meanwhile. */
static inline void copy_page(uint8_t *to, const uint8_t *from, const uint8_t *next) {
  for (size_t at = 0; at < PAGE_BYTES; at += BLOCK_BYTES) {
    __builtin_prefetch(next + at, 0, 2);
    memcpy(to + at, from + at, BLOCK_BYTES);
  }
}

#endif
