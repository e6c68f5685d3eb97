/*
 * Copies pages between an engine's buffers and QEMU's memory (../page-copy.ts). It runs in the engine, on its main thread.
 *
 * A page that the engine's mapping has admitted (../mapped-pages.ts) is copied directly. All others are gathered into calls of
 * process_vm_readv or process_vm_writev. The caller has checked the size of its buffer; page numbers are checked here.
 */
#define _GNU_SOURCE
#include <limits.h>
#include <stdint.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>
#include "page-deltas.h"

enum { WINDOW_PAGES = 16, PREFETCHED_DELTAS = 4 };
enum { MAPPED_RUN_PAGES_MAX = 32 }; /* A longer run is copied as fast by a system call. */
enum { CALL_BYTES_MAX = 1 << 30 };  /* The kernel stops a little below 2 GiB. */
enum result { COPIED, OUTSIDE_GUEST, CALL_FAILED, CALL_INCOMPLETE };

struct guest {
  uint64_t outside_page, copied_bytes, wanted_bytes; /* the details of a failure */
  uint64_t pid, blocks_count;
  struct block {
    uint64_t first_page, pages, address;
  } blocks[];
};

struct mapped_pages {
  uint8_t *memory;
  uint64_t first_page, pages, windows_left;
  uint16_t admitted[]; /* one bit for each page, and one element for each window */
};

struct ranges {
  size_t count;
  struct iovec list[IOV_MAX];
};

/* The next system call. Nothing more is copied once `result` is a failure. */
struct batch {
  struct guest *guest;
  long call;
  enum result result;
  size_t bytes;
  struct ranges local, remote;
};

/* ---- system calls ---- */

static void begin_batch(struct batch *batch, struct guest *guest, bool is_write) {
  batch->guest = guest;
  batch->call = is_write ? SYS_process_vm_writev : SYS_process_vm_readv;
  batch->result = COPIED;
  batch->bytes = batch->local.count = batch->remote.count = 0;
}

static enum result flush(struct batch *batch) {
  if (batch->bytes > 0 && batch->result == COPIED) {
    struct guest *guest = batch->guest;
    long bytes =
      syscall(batch->call, guest->pid, batch->local.list, batch->local.count, batch->remote.list, batch->remote.count, 0ul);
    guest->copied_bytes = (uint64_t)bytes;
    guest->wanted_bytes = batch->bytes;
    batch->result = bytes < 0 ? CALL_FAILED : (size_t)bytes < batch->bytes ? CALL_INCOMPLETE : COPIED;
  }
  batch->bytes = batch->local.count = batch->remote.count = 0;
  return batch->result;
}

static void add_range(struct ranges *ranges, uintptr_t address, size_t bytes) {
  struct iovec *next = &ranges->list[ranges->count];
  if (ranges->count > 0 && (uintptr_t)next[-1].iov_base + next[-1].iov_len == address) {
    next[-1].iov_len += bytes;
  } else {
    *next = (struct iovec){ (void *)address, bytes };
    ranges->count++;
  }
}

static void add_copy(struct batch *batch, uint64_t page, size_t offset, const uint8_t *data, size_t bytes) {
  bool is_full = batch->local.count == IOV_MAX || batch->remote.count == IOV_MAX || batch->bytes >= CALL_BYTES_MAX;
  if (is_full && flush(batch) != COPIED) {
    return;
  }
  struct guest *guest = batch->guest;
  for (const struct block *block = guest->blocks; block < guest->blocks + guest->blocks_count; block++) {
    if (page - block->first_page < block->pages) {
      add_range(&batch->local, (uintptr_t)data, bytes);
      add_range(&batch->remote, block->address + (page - block->first_page) * PAGE_BYTES + offset, bytes);
      batch->bytes += bytes;
      return;
    }
  }
  guest->outside_page = page;
  batch->result = OUTSIDE_GUEST;
}

/* ---- the mapping ---- */

static uint8_t *find_admitted(const struct mapped_pages *mapped, uint64_t page) {
  uint64_t index = page - mapped->first_page;
  bool is_admitted = index < mapped->pages && (mapped->admitted[index / WINDOW_PAGES] >> index % WINDOW_PAGES & 1);
  return is_admitted ? mapped->memory + index * PAGE_BYTES : nullptr;
}

static void admit(struct mapped_pages *mapped, uint64_t page) {
  uint64_t index = page - mapped->first_page;
  if (index < mapped->pages && (mapped->admitted[index / WINDOW_PAGES] != 0 || mapped->windows_left > 0)) {
    mapped->windows_left -= mapped->admitted[index / WINDOW_PAGES] == 0;
    mapped->admitted[index / WINDOW_PAGES] |= (uint16_t)(1u << index % WINDOW_PAGES);
  }
}

/* ---- entry points ---- */

/* Copies ascending runs of pages, which lie one after another in `data`. */
int twinrun_copy_pages(struct guest *guest, struct mapped_pages *mapped, int is_write, const uint32_t *starts,
                       const uint32_t *counts, uint32_t runs_count, uint8_t *data) {
  struct batch batch;
  begin_batch(&batch, guest, is_write);
  for (uint32_t run = 0; run < runs_count; run++) {
    bool is_short = counts[run] <= MAPPED_RUN_PAGES_MAX;
    for (uint64_t page = starts[run], end = page + counts[run]; page < end && batch.result == COPIED; page++, data += PAGE_BYTES) {
      uint8_t *memory = is_short ? find_admitted(mapped, page) : nullptr;
      if (memory != nullptr) {
        const uint8_t *next = find_admitted(mapped, page + 1 == end && run + 1 < runs_count ? starts[run + 1] : page + 1);
        copy_page(is_write ? memory : data, is_write ? data : memory, next != nullptr ? next : memory);
        continue;
      }
      add_copy(&batch, page, 0, data, PAGE_BYTES);
      if (is_short) {
        admit(mapped, page);
      }
    }
  }
  return flush(&batch);
}

static uint64_t read_mask(const uint32_t *masks, size_t index) {
  return masks[2 * index] | (uint64_t)masks[2 * index + 1] << 32;
}

static void prefetch_blocks(const uint8_t *memory, uint64_t mask) {
  for (; memory != nullptr && mask != 0; mask &= mask - 1) {
    __builtin_prefetch(memory + __builtin_ctzll(mask) * BLOCK_BYTES, 1);
  }
}

/* Writes the blocks of a pageDeltas frame. */
int twinrun_write_blocks(struct guest *guest, struct mapped_pages *mapped, const uint32_t *pages, const uint32_t *masks,
                         uint32_t count, const uint8_t *data) {
  struct batch batch;
  begin_batch(&batch, guest, true);
  for (size_t index = 0; index < count; index++) {
    if (index > 0 && pages[index] <= pages[index - 1]) {
      flush(&batch); /* If a page is repeated, its write through the mapping must not overtake the system call. */
    }
    if (index + PREFETCHED_DELTAS < count) {
      prefetch_blocks(find_admitted(mapped, pages[index + PREFETCHED_DELTAS]), read_mask(masks, index + PREFETCHED_DELTAS));
    }
    uint8_t *memory = find_admitted(mapped, pages[index]);
    for (uint64_t mask = read_mask(masks, index); mask != 0 && batch.result == COPIED; mask &= mask - 1, data += BLOCK_BYTES) {
      size_t offset = (size_t)__builtin_ctzll(mask) * BLOCK_BYTES;
      if (memory != nullptr) {
        memcpy(memory + offset, data, BLOCK_BYTES);
      } else {
        add_copy(&batch, pages[index], offset, data, BLOCK_BYTES);
        admit(mapped, pages[index]);
      }
    }
  }
  return flush(&batch);
}
