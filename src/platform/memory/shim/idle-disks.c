/*
 * Detects that a paused VM's disks need no drain. A drain pauses and resumes each mirror job, which takes about 0.1 ms.
 *
 * A device's request counts as in flight at its BlockBackend until its completion callback has returned, and with a write-blocking
 * mirror that is after the engine has received the write. This count is all that a drain waits for on behalf of a virtio, SCSI or
 * AHCI device. So if it is zero everywhere, the drain of a VM without a mirror would not even run a pending bottom half.
 *
 * QEMU exports no way to read the count, so it is located by changing it in a backend that nothing else uses.
 */
#include <malloc.h>
#include "shortcuts.h"

enum { NOT_SEARCHED = -2, NOT_FOUND = -1 };

QEMU_SYMBOL extern void *qemu_get_aio_context(void);
QEMU_SYMBOL extern uint32_t *blk_new(void *context, uint64_t permissions, uint64_t shared_permissions);
QEMU_SYMBOL extern void blk_unref(void *backend);
QEMU_SYMBOL extern uint32_t *blk_all_next(void *backend);
QEMU_SYMBOL extern void *blk_get_aio_context(void *backend);
QEMU_SYMBOL extern void blk_inc_in_flight(void *backend);
QEMU_SYMBOL extern void blk_dec_in_flight(void *backend);

static bool is_request_count(uint32_t *backend, size_t word) {
  blk_inc_in_flight(backend);
  bool was_one = backend[word] == 1;
  blk_dec_in_flight(backend);
  return was_one && backend[word] == 0;
}

static int find_request_count(void) {
  uint32_t *backend = blk_new(qemu_get_aio_context(), 0, 0);
  int found = NOT_FOUND, matches = 0;
  for (size_t word = 0; word < malloc_usable_size(backend) / sizeof *backend; word++) {
    if (is_request_count(backend, word)) {
      found = (int)word;
      matches++;
    }
  }
  blk_unref(backend);
  return matches == 1 ? found : NOT_FOUND;
}

void init_idle_disks(void) {
  enable_shortcut(IDLE_DISKS, FIND_MISSING(qemu_get_aio_context, blk_new, blk_unref, blk_all_next, blk_get_aio_context,
                                           blk_inc_in_flight, blk_dec_in_flight));
}

bool are_disks_idle(void) {
  static int word = NOT_SEARCHED;
  if (!is_shortcut_active(IDLE_DISKS)) {
    return false;
  }
  if (word == NOT_SEARCHED) {
    word = find_request_count();
  }
  if (word == NOT_FOUND) {
    return disable_shortcut(IDLE_DISKS, CAUSE_NOT_RECOGNIZED, "BlockBackend");
  }
  for (uint32_t *backend = blk_all_next(nullptr); backend != nullptr; backend = blk_all_next(backend)) {
    /* An iothread could begin a request after its count has been read. */
    if (blk_get_aio_context(backend) != qemu_get_aio_context() || __atomic_load_n(&backend[word], __ATOMIC_SEQ_CST) != 0) {
      return false;
    }
  }
  return true;
}
