/*
 * Delta encoder: caches recently sent pages, so that only the changed blocks of a rewritten page have to be sent.
 *
 * A guest writes to the same few hundred pages in epoch after epoch, and changes a tenth of their bytes. Comparing 4 KiB takes a
 * microsecond; encrypting, sending, decrypting and writing them takes ten.
 *
 * A page that is not cached is sent in full. If it was also written a short time before, it evicts one that has not been written
 * again for a while (the clock algorithm). So a scan of the memory costs no copies, and leaves the hot pages cached.
 */
#include <string.h>
#include "page-deltas.h"

enum { MASK_BYTES = MASK_BLOCKS * BLOCK_BYTES };
enum { EAGER_PAGES = 2048 }; /* This many are cached at their first write. */

/* ---- the cache's index ---- */

static uint32_t hash_below(uint32_t page, uint32_t limit) {
  return (uint32_t)((uint64_t)(page * 0x9e3779b1u) * limit >> 32);
}

/* Returns the link to the page's slot, or the end of its list, which is 0. */
static uint16_t *find_link(struct cache_index *index, uint32_t page) {
  uint16_t *link = &index->lists[hash_below(page, index->slots_count)];
  while (*link != 0 && index->slots[*link].page != page) {
    link = &index->slots[*link].next;
  }
  return link;
}

/* A collision of hashes only admits a page early. */
static bool admits(struct cache_index *index, uint32_t page) {
  uint32_t hashes = index->slots_count * REJECTED_HASHES, at = hash_below(page, hashes);
  if (index->filled_count < EAGER_PAGES || (index->rejected[at / 32] >> at % 32 & 1)) {
    return true;
  }
  if (++index->rejected_count == index->slots_count * REJECTED_PAGES) {
    index->rejected_count = 0;
    memset(index->rejected, 0, hashes / 8);
  }
  index->rejected[at / 32] |= 1u << at % 32;
  return false;
}

static uint16_t evict(struct cache_index *index) {
  for (;;) {
    index->hand = index->hand % index->slots_count + 1;
    struct cache_slot *slot = &index->slots[index->hand];
    if (!slot->is_used) {
      *find_link(index, slot->page) = slot->next;
      return (uint16_t)index->hand;
    }
    slot->is_used = false;
  }
}

static uint16_t allocate_slot(struct cache_index *index, uint32_t page) {
  uint16_t slot = index->filled_count < index->slots_count ? (uint16_t)++index->filled_count : evict(index);
  index->slots[slot] = (struct cache_slot){ .page = page };
  *find_link(index, page) = slot;
  return slot;
}

void twinrun_clear_cache(struct cache_index *index, uint32_t slots_count) {
  memset(index, 0, sizeof *index);
  index->slots_count = slots_count == 0 || slots_count > CACHE_PAGES_MAX ? CACHE_PAGES_MAX : slots_count;
}

/* ---- comparison ---- */

struct versions {
  const uint8_t *data;
  uint8_t *sent;
};

/*
 * Compares up to 32 blocks from `at` on. Appends those that differ to `*changes`, brings `sent` up to date, and returns their mask.
 * The CPU does not prefetch across pages, so as much of `next` is fetched meanwhile.
 */
static uint32_t collect_changes(struct versions own, struct versions next, size_t at, size_t blocks, uint8_t **changes) {
  uint32_t mask = 0;
  for (size_t block = 0, from = at; block < blocks; block++, from += BLOCK_BYTES) {
    __builtin_prefetch(next.data + from, 0, 2);
    __builtin_prefetch(next.sent + from, 0, 2);
    mask |= (uint32_t)block_differs(own.data + from, own.sent + from) << block;
  }
  for (uint32_t left = mask; left != 0; left &= left - 1, *changes += BLOCK_BYTES) {
    size_t from = at + (size_t)__builtin_ctz(left) * BLOCK_BYTES;
    memcpy(*changes, own.data + from, BLOCK_BYTES);
    memcpy(own.sent + from, *changes, BLOCK_BYTES);
  }
  return mask;
}

/* Only one thread of a process encodes. Slot 0 means that the page stays uncached. */
static struct {
  uint16_t slot;
  bool is_full;
} plan[TABLE_PAGES];

/* Returns the number of full pages. */
static size_t plan_pages(const struct page_sort *sort) {
  size_t full_count = 0;
  for (size_t at = 0; at < sort->count; at++) {
    uint32_t page = sort->table->pages[at];
    uint16_t slot = *find_link(sort->index, page);
    sort->index->slots[slot].is_used = true;
    plan[at].is_full = slot == 0 || (page >= sort->full_from && page < sort->full_to);
    plan[at].slot = slot == 0 && admits(sort->index, page) ? allocate_slot(sort->index, page) : slot;
    full_count += plan[at].is_full;
  }
  return full_count;
}

static struct versions find_versions(const struct page_sort *sort, size_t at) {
  size_t line = plan[at].slot == 0 ? 0 : plan[at].slot - 1u;
  return (struct versions){ sort->addresses[at], sort->cache + line * PAGE_BYTES };
}

void sort_pages(const struct page_sort *sort) {
  size_t full_count = plan_pages(sort);
  uint8_t *full = sort->full, *changes = sort->changes != nullptr ? sort->changes : full + full_count * PAGE_BYTES;
  for (size_t at = 0; at < sort->count; at++) {
    struct versions own = find_versions(sort, at), next = find_versions(sort, at + 1 < sort->count ? at + 1 : at);
    sort->table->is_full[at] = plan[at].is_full;
    if (!plan[at].is_full) {
      sort->table->masks[2 * at] = collect_changes(own, next, 0, MASK_BLOCKS, &changes);
      sort->table->masks[2 * at + 1] = collect_changes(own, next, MASK_BYTES, MASK_BLOCKS, &changes);
      continue;
    }
    if (full != own.data) {
      copy_page(full, own.data, next.data);
    }
    if (plan[at].slot != 0) {
      memcpy(own.sent, full, PAGE_BYTES);
    }
    full += PAGE_BYTES;
  }
}

/* ---- the engine's entry points ---- */

/* Stores a mask for every 32 blocks, and returns the number of blocks in `changes`. */
uint32_t twinrun_compare_blocks(const uint8_t *data, uint8_t *sent, uint32_t count, uint32_t *masks, uint8_t *changes) {
  struct versions state = { data, sent };
  uint8_t *end = changes;
  for (size_t first = 0; first < count; first += MASK_BLOCKS) {
    size_t at = first * BLOCK_BYTES, blocks = count - first < MASK_BLOCKS ? count - first : MASK_BLOCKS;
    bool is_same = memcmp(data + at, sent + at, blocks * BLOCK_BYTES) == 0; /* Faster, and true for most of a device state. */
    *masks++ = is_same ? 0 : collect_changes(state, state, at, blocks, &end);
  }
  return (uint32_t)((end - changes) / BLOCK_BYTES);
}

/* `pages` has those of the table one after another. The full ones move together at its beginning. */
void twinrun_sort_pages(struct cache_index *index, uint8_t *cache, struct page_table *table, uint32_t count, uint8_t *pages,
                        uint8_t *changes) {
  static const uint8_t *addresses[TABLE_PAGES];
  for (size_t at = 0; at < count; at++) {
    addresses[at] = pages + at * PAGE_BYTES;
  }
  sort_pages(&(struct page_sort){ index, cache, table, addresses, count, .full = pages, .changes = changes });
}
