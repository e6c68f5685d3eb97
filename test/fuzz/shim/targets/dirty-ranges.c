/* The pages that a large VM writes: a checkpoint that skips clean ranges of the log yields each of them once, in order. */
#include "dirty-log.c"
#include "driver.h"

enum { SEGMENT_PAGES = 1 << 21, SEGMENTS = 2, ADDRESS = 1 << 30, WRITES_MAX = 100 };

static struct {
  void *rcu[2];
  uint64_t *segments[SEGMENTS];
} qemu_log;
static struct ram guest_ram;

/* A mutex, the block used last, the first block, and three logs. */
void *ram_list[12] = { [6] = &guest_ram, &guest_ram, nullptr, nullptr, &qemu_log };
unsigned global_dirty_tracking = GLOBAL_DIRTY_LIMIT;

static uint64_t *locate_page(uint64_t page) {
  page += guest_ram.offset / PAGE_BYTES;
  return &qemu_log.segments[page / SEGMENT_PAGES][page % SEGMENT_PAGES / 64];
}

int qemu_ram_foreach_block(int (*visit)(void *, void *), void *context) {
  return visit(&guest_ram, context);
}
void *memory_region_from_host(void *address, uint64_t *offset) {
  *offset = 0;
  return &guest_ram;
}
void *qemu_ram_block_from_host(void *address, bool round_offset, uint64_t *offset) {
  return memory_region_from_host(address, offset);
}
uint64_t qemu_ram_get_offset(void *block) {
  return guest_ram.offset;
}
uint64_t qemu_ram_get_used_length(void *block) {
  return guest_ram.pages * PAGE_BYTES;
}
void memory_global_dirty_log_sync(bool is_last_stage) {}
struct snapshot *physical_memory_snapshot_and_clear_dirty(void *region, uint64_t at, uint64_t bytes, unsigned client) {
  CHECK(at % WORD_SPAN_BYTES == 0 && bytes > 0 && at + bytes <= guest_ram.pages * PAGE_BYTES);
  uint64_t words = (bytes + WORD_SPAN_BYTES - 1) / WORD_SPAN_BYTES;
  struct snapshot *snapshot = calloc(2 + words, 8);
  snapshot->start = guest_ram.offset + at;
  snapshot->end = snapshot->start + words * WORD_SPAN_BYTES;
  for (uint64_t word = 0; word < words; word++) {
    snapshot->words[word] = __atomic_exchange_n(locate_page(at / PAGE_BYTES + 64 * word), 0, __ATOMIC_RELAXED);
  }
  CHECK(snapshot->words[0] != 0 && snapshot->words[words - 1] != 0);
  return snapshot;
}
void g_free(void *memory) {
  free(memory);
}

static void start_tracking(void) {
  for (size_t index = 0; index < SEGMENTS; index++) {
    qemu_log.segments[index] = calloc(SEGMENT_PAGES / 64, 8);
  }
  guest_ram = (struct ram){ .offset = (uint64_t)draw(SEGMENT_PAGES / 64) * WORD_SPAN_BYTES, .pages = 1 + draw(SEGMENT_PAGES) };
  init_dirty_log();
  header->groups_count = SEGMENT_PAGES / 32 / GROUP_WORDS;
  header->blocks_count = 1;
  header->blocks[0] = (struct block){ .address = ADDRESS, .pages = (uint32_t)guest_ram.pages };
  speedups = SPEEDUPS_ALL;
  CHECK(enable_shortcut(GLOBAL_SYNC, nullptr));
  CHECK(ftruncate(memfd, SEGMENT_PAGES) == 0 && allocate_buffers() && open_log_view());
  is_logging = has_view = true;
}

bool fuzz(void) {
  start_tracking();
  uint32_t written[WRITES_MAX], pages[WRITES_MAX], count = 0, last = (uint32_t)guest_ram.pages - 1;
  for (uint32_t page = draw(100); page < last && count < WRITES_MAX - 1; page += 1 + draw(1 << draw(20))) {
    written[count++] = page;
  }
  written[count] = last;
  count += draw(2);
  for (uint32_t index = 0; index < count; index++) {
    *locate_page(written[index]) |= 1ull << written[index] % 64;
  }
  sync_dirty_log();
  CHECK(count_dirty_pages() == count && is_log_complete(0) && !is_log_complete(1) && looks_clean(&guest_ram, false));
  const uint8_t *addresses[WRITES_MAX];
  uint32_t first = draw(count);
  CHECK(take_dirty_pages(pages, addresses, first) == first);
  CHECK(take_dirty_pages(pages + first, addresses + first, WRITES_MAX - first) == count - first && count_dirty_pages() == 0);
  for (uint32_t index = 0; index < count; index++) {
    CHECK(pages[index] == written[index] && (uintptr_t)addresses[index] == ADDRESS + (uint64_t)pages[index] * PAGE_BYTES);
  }
  return count > 1;
}
