/* The pages that a guest writes, with any size of the cache: a standby that applies the encoder's output has the same memory. */
#include "driver.h"
#include "page-deltas.h"

static struct cache_index cache_index;
static struct page_table table;

/* Returns the number of deltas. */
static uint32_t apply(const struct page_sort *sort, uint8_t *standby) {
  const uint8_t *from = sort->full;
  uint32_t deltas_count = sort->count;
  for (size_t at = 0; at < sort->count; at++) {
    CHECK(table.is_full[at] || table.pages[at] < sort->full_from || table.pages[at] >= sort->full_to);
    if (table.is_full[at]) {
      memcpy(standby + table.pages[at] * PAGE_BYTES, from, PAGE_BYTES);
      from += PAGE_BYTES;
      deltas_count--;
    }
  }
  from = sort->changes != nullptr ? sort->changes : from;
  for (size_t bit = 0; bit < 64 * sort->count; bit++) {
    if (!table.is_full[bit / 64] && (table.masks[bit / 32] >> bit % 32 & 1)) {
      memcpy(standby + table.pages[bit / 64] * PAGE_BYTES + bit % 64 * BLOCK_BYTES, from, BLOCK_BYTES);
      from += BLOCK_BYTES;
    }
  }
  return deltas_count;
}

bool fuzz(void) {
  /* Only a large cache turns pages away. */
  uint32_t pages = draw(100) ? 1 + draw(40) : 4000, deltas_count = 0;
  twinrun_clear_cache(&cache_index, (uint32_t)draw_unusual(pages * 2 / 3, 5));
  uint8_t *cache = malloc(cache_index.slots_count * PAGE_BYTES), *guest = calloc(pages, PAGE_BYTES),
          *standby = calloc(pages, PAGE_BYTES);
  const uint8_t **addresses = calloc(pages, sizeof *addresses);
  for (int epoch = 0; epoch < 6; epoch++) {
    struct page_sort sort = { &cache_index, cache, &table, addresses, .full_from = draw(pages), .full_to = draw(pages) };
    for (uint32_t page = draw(2); page < pages; page += 1 + draw(3)) {
      size_t at = draw(PAGE_BYTES);
      memset(guest + page * PAGE_BYTES + at, (int)draw(3), draw(2) ? 1 : draw(PAGE_BYTES - at + 1));
      table.pages[sort.count] = page;
      addresses[sort.count++] = guest + page * PAGE_BYTES;
    }
    sort.full = malloc(sort.count * PAGE_BYTES);
    sort.changes = draw(2) ? nullptr : malloc(sort.count * PAGE_BYTES);
    sort_pages(&sort);
    deltas_count += apply(&sort, standby);
    CHECK(memcmp(guest, standby, pages * PAGE_BYTES) == 0);
  }
  return deltas_count > 0;
}
