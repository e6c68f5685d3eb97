/* The engine's table of RAM blocks: the shim refuses it, or reports each written page inside the bitmap. */
#include "dirty-log.c"
#include "driver.h"

enum { REGIONS = 3, GROUP_PAGES = 32 * GROUP_WORDS, REGION_GROUPS = 2 };

static struct region {
  uint8_t *memory;
  uint32_t pages;
  uint64_t dirty[REGION_GROUPS * GROUP_PAGES / 64];
} regions[REGIONS];

unsigned global_dirty_tracking;
void memory_global_dirty_log_start(unsigned flags, void **error) {
  global_dirty_tracking |= flags;
}
void memory_global_dirty_log_stop(unsigned flags) {
  global_dirty_tracking &= ~flags;
}
void *memory_region_from_host(void *address, uint64_t *offset) {
  *offset = 0;
  for (struct region *region = regions; region < regions + REGIONS; region++) {
    if (region->memory == address) {
      return region;
    }
  }
  return nullptr;
}
void *qemu_ram_block_from_host(void *address, bool round_offset, uint64_t *offset) {
  return memory_region_from_host(address, offset);
}
uint64_t qemu_ram_get_offset(void *block) {
  return 0;
}
uint64_t qemu_ram_get_used_length(void *block) {
  return ((struct region *)block)->pages * PAGE_BYTES;
}
void memory_region_set_dirty(void *region, uint64_t at, uint64_t bytes) {
  ((struct region *)region)->dirty[at / PAGE_BYTES / 64] |= 1ull << at / PAGE_BYTES % 64;
}
struct snapshot *memory_region_snapshot_and_clear_dirty(void *region, uint64_t at, uint64_t bytes, unsigned client) {
  uint64_t words = (bytes / PAGE_BYTES + 63) / 64, *dirty = ((struct region *)region)->dirty;
  struct snapshot *snapshot = calloc(2 + words, 8);
  snapshot->end = words * 64 * PAGE_BYTES;
  memcpy(snapshot->words, dirty, words * 8);
  memset(dirty, 0, words * 8);
  return snapshot;
}
void g_free(void *memory) {
  free(memory);
}

static bool request_command(uint32_t command) {
  header->command = command;
  header->requests++;
  on_request(nullptr);
  CHECK(header->responses == header->requests);
  return header->status == STATUS_OK;
}

/* The first region is large and logged, and the others are small enough to be compared. */
static void draw_table(void) {
  header->groups_count = (uint32_t)draw_unusual(REGIONS * REGION_GROUPS, 10);
  header->blocks_count = (uint32_t)draw_unusual(REGIONS, 10);
  for (uint32_t index = 0; index < REGIONS; index++) {
    struct block *block = &header->blocks[index];
    block->address = draw_unusual((uintptr_t)regions[index].memory, 30);
    block->pages = (uint32_t)draw_unusual(regions[index].pages, 20);
    block->first_group = (uint32_t)draw_unusual(index * REGION_GROUPS, 10);
    block->flags = index == 0 ? 0 : draw(8);
  }
}

static void write_page(uint32_t index) {
  uint64_t page = draw(regions[index].pages), word = (uint64_t)header->blocks[index].first_group * GROUP_WORDS + page / 32;
  CHECK(word / GROUP_WORDS < header->groups_count);
  bitmap[word] = summary[word / GROUP_WORDS] = 0;
  regions[index].memory[page * PAGE_BYTES + draw(PAGE_BYTES)]++;
  memory_region_set_dirty(&regions[index], page * PAGE_BYTES, PAGE_BYTES);
  CHECK(request_command(COMMAND_SYNC));
  CHECK((bitmap[word] >> page % 32 & 1) && (summary[word / GROUP_WORDS] >> word % GROUP_WORDS & 1));
}

bool fuzz(void) {
  init_dirty_log();
  CHECK(ftruncate(memfd, HEADER_BYTES + REGIONS * REGION_GROUPS * (1 + GROUP_WORDS) * 4) == 0);
  for (uint32_t index = 0; index < REGIONS; index++) {
    regions[index].pages = 1 + draw(index == 0 ? REGION_GROUPS * GROUP_PAGES : 4);
    regions[index].memory = calloc(regions[index].pages, PAGE_BYTES);
  }
  bool has_started = false;
  for (int step = 0; step < 12; step++) {
    request_command(draw(4));
    draw_table();
    bool is_started = request_command(COMMAND_START);
    for (uint32_t index = 0; is_started && index < header->blocks_count; index++) {
      write_page(index);
      has_started = true;
    }
  }
  return has_started;
}
