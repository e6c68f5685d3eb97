/*
 * Shortcuts: the uses of QEMU's internals that only make a checkpoint cheaper. Each one fails alone, and the shim publishes why.
 * ../shortcuts.ts mirrors both lists, so only append to them.
 */
#ifndef TWINRUN_SHORTCUTS_H
#define TWINRUN_SHORTCUTS_H
#include "shim.h"

enum shortcut {
  /* A self-test compares the results of these with QEMU's own. */
  CHECKPOINTS,    /* capture.c */
  RING_ADDRESSES, /* virtio-queues.c */
  RING_SIZES,
  PCI_QUEUES,
  CHIPSET_BLOCK, /* chipset-block.c */
  PLAIN_ARRAYS,  /* plain-arrays.c */
  /* This one does not depend on QEMU's behavior. */
  PAGE_THREAD, /* parallel-job.c */
  /* These rely on behavior that no self-test can prove, so they need a tested version. */
  SHORT_STOP,       /* capture.c */
  IDLE_DISKS,       /* idle-disks.c */
  UNCREATED_QUEUES, /* virtio-queues.c */
  GLOBAL_SYNC,      /* dirty-log.c */
  LOG_VIEW,         /* log-view.c */
  ROM_WATCH,        /* rom-writes.c */
  TPM_CACHE,        /* tpm.c */
  IDLE_IOEVENTFDS,  /* virtio-notifiers.c */
  SHORTCUTS
};
static_assert((int)SHORTCUTS <= (int)SHORTCUTS_MAX, "layout is shared with shortcuts.ts");

enum cause {
  CAUSE_UNKNOWN, /* Nothing has needed the shortcut yet. */
  CAUSE_NONE,    /* It is active. */
  CAUSE_TURNED_OFF,
  CAUSE_UNTESTED_VERSION,
  CAUSE_NO_SYMBOL,
  CAUSE_NOT_RECOGNIZED,
  CAUSE_DIFFERENT,
  CAUSE_READ_ONLY,
  CAUSE_NO_RESOURCE,
  CAUSE_SAVE_FAILED,
  CAUSE_TOO_LARGE,
  CAUSE_OUTDATED_REGISTERS,
};

/* TWINRUN_SPEEDUPS. `all` treats any version of QEMU as tested. */
enum speedups { SPEEDUPS_OFF, SPEEDUPS_ON, SPEEDUPS_ALL };

/* Returns the name of the first of these symbols that QEMU lacks, or nullptr. The name ends with a comma or a NUL. */
#define FIND_MISSING(...)                                                                                                          \
  find_missing(#__VA_ARGS__, (const void *[]){ __VA_ARGS__ }, sizeof((const void *[]){ __VA_ARGS__ }) / sizeof(void *))

#pragma GCC visibility push(hidden)
extern enum speedups speedups;

const char *find_missing(const char *names, const void *const *symbols, size_t count);
/* Activates a shortcut, unless the setting, a missing symbol or QEMU's version rules it out. */
bool enable_shortcut(enum shortcut shortcut, const char *missing_symbol);
/* Returns false. */
bool disable_shortcut(enum shortcut shortcut, enum cause cause, const char *subject);
/* If `needed` is inactive, returns false and gives `shortcut` the same cause. */
bool require_shortcut(enum shortcut shortcut, enum shortcut needed);
bool is_shortcut_active(enum shortcut shortcut);
enum cause read_cause(enum shortcut shortcut);
#pragma GCC visibility pop

#endif
