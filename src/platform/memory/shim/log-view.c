/*
 * A read-only view of QEMU's dirty log. QEMU's functions clear every word that they read with an atomic exchange, which takes ten
 * times as long as reading it. dirty-log.c tests the view against those functions before it relies on it.
 */
#include <string.h>
#include "dirty-log.h"

enum { SEGMENT_WORDS = 32768, COMPARED_WORDS = 64, LIST_HEAD_WORDS = 10 };

/* QEMU's DirtyMemoryBlocks. QEMU replaces it when memory is added. */
struct log {
  void *rcu[2];
  const uint64_t *segments[];
};

/* A mutex whose size depends on the build, the block used last, the first block, and a pointer to each log. */
QEMU_SYMBOL extern void *ram_list[];
QEMU_SYMBOL extern int qemu_ram_foreach_block(int (*visit)(void *block, void *context), void *context);

static void **logs;

static int find_logs(void *first_block, void *unused) {
  (void)unused;
  for (size_t word = 0; word < LIST_HEAD_WORDS; word++) {
    logs = ram_list[word] == first_block ? &ram_list[word + 1] : logs;
  }
  return 1; /* Ends the iteration. */
}

bool open_log_view(void) {
  return enable_shortcut(LOG_VIEW, FIND_MISSING(ram_list, qemu_ram_foreach_block))
         && ((qemu_ram_foreach_block(find_logs, nullptr) && logs != nullptr)
             || disable_shortcut(LOG_VIEW, CAUSE_NOT_RECOGNIZED, "RAMList"));
}

static const uint64_t *locate_word(uint64_t word) {
  const struct log *log = logs[DIRTY_MEMORY_MIGRATION];
  return &log->segments[word / SEGMENT_WORDS][word % SEGMENT_WORDS];
}

uint64_t read_log_word(uint64_t word) {
  return __atomic_load_n(locate_word(word), __ATOMIC_RELAXED);
}

uint64_t find_dirty_word(uint64_t from, uint64_t to) {
  static const uint64_t clean[COMPARED_WORDS];
  while (from < to && read_log_word(from) == 0) {
    from += from % COMPARED_WORDS == 0 && memcmp(locate_word(from), clean, sizeof clean) == 0 ? COMPARED_WORDS : 1;
  }
  return from < to ? from : to;
}
