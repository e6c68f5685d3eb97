/* The shim's changes to QEMU's descriptions of device state. Each can be undone, for a save that is QEMU's own. */
#include <string.h>
#include "vmstate.h"

enum { PATCHES_MAX = 32 };

static struct patch {
  enum shortcut shortcut;
  void *target;
  size_t bytes;
  void *stock[FIELD_WORDS_MAX], *changed[FIELD_WORDS_MAX];
} patches[PATCHES_MAX];
static size_t patches_count;
uint32_t taken_shortcuts;

enum cause add_patch(enum shortcut shortcut, void *target, const void *value, size_t bytes) {
  if (patches_count == PATCHES_MAX || bytes > sizeof patches->stock) {
    return CAUSE_NOT_RECOGNIZED;
  }
  struct patch *patch = &patches[patches_count];
  *patch = (struct patch){ .shortcut = shortcut, .target = target, .bytes = bytes };
  memcpy(patch->stock, target, bytes);
  memcpy(patch->changed, value, bytes);
  if (!write_constant(target, value, bytes)) {
    return CAUSE_READ_ONLY;
  }
  patches_count++;
  return CAUSE_NONE;
}

bool select_patches(uint32_t shortcuts) {
  bool is_written = true;
  for (const struct patch *patch = patches; patch < patches + patches_count; patch++) {
    const void *value = shortcuts >> patch->shortcut & 1 ? patch->changed : patch->stock;
    is_written &= memcmp(patch->target, value, patch->bytes) == 0 || write_constant(patch->target, value, patch->bytes);
  }
  return is_written;
}
