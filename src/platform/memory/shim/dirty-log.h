/* What lets dirty-log.c skip memory that has not changed. All of it runs under QEMU's big lock. */
#ifndef TWINRUN_DIRTY_LOG_H
#define TWINRUN_DIRTY_LOG_H
#include "shortcuts.h"

enum { DIRTY_MEMORY_MIGRATION = 2 }; /* QEMU's number of the log */

#pragma GCC visibility push(hidden)
/* Enables LOG_VIEW, and must succeed before the log is read. A word has 64 pages, in the order of their offsets in QEMU's RAM. */
bool open_log_view(void);
uint64_t read_log_word(uint64_t word);
/* Returns the first word in [from, to) that is not zero, or `to`. */
uint64_t find_dirty_word(uint64_t from, uint64_t to);

/* Enables ROM_WATCH, and must succeed before watch_rom is called. */
bool open_rom_watch(void);
/* Returns true for ROM and flash, if each later change of the block is logged or sets `has_unlogged_rom_write`. */
bool watch_rom(void *block, void *region);
extern bool has_unlogged_rom_write;
#pragma GCC visibility pop

#endif
