/*
 * Detects the writes to ROM and flash that QEMU does not log, so that a checkpoint need not compare 4 MiB of UEFI firmware with a
 * copy.
 *
 * There are two kinds: a reset can reload a ROM, and the flash device changes its memory when the guest writes a command to it.
 * Flash is never mapped writable, so under any accelerator each such command reaches the device's write callback, which is
 * wrapped here.
 */
#include <fnmatch.h>
#include "dirty-log.h"
#include "vmstate.h"

enum { REGION_HEAD_WORDS = 16 };

/* The beginning of QEMU's MemoryRegionOps. The attributes are a structure that fits into a register. */
typedef uint32_t write_callback(void *device, uint64_t at, uint64_t value, unsigned bytes, uint64_t attributes);
struct callbacks {
  void *read, *write, *read_with_attributes;
  write_callback *write_with_attributes;
};

QEMU_SYMBOL extern const char *qemu_ram_get_idstr(void *block);
QEMU_SYMBOL extern void qemu_register_reset(void (*on_reset)(void *), void *opaque);
QEMU_SYMBOL extern void *memory_region_owner(void *region);
QEMU_SYMBOL extern void *object_dynamic_cast(void *object, const char *type);

bool has_unlogged_rom_write;
static write_callback *stock_write_flash;

static void on_reset(void *unused) {
  (void)unused;
  has_unlogged_rom_write = true;
}

static uint32_t write_flash(void *device, uint64_t at, uint64_t value, unsigned bytes, uint64_t attributes) {
  has_unlogged_rom_write = true;
  return stock_write_flash(device, at, value, bytes, attributes);
}

/* In a MemoryRegion, the pointer to the callbacks is followed by their argument, the device. All flash devices share them. */
static bool watch_flash(void **region, void *device) {
  bool has_program = find_qemu_program();
  for (size_t word = 0; has_program && word < REGION_HEAD_WORDS; word++) {
    struct callbacks *callbacks = region[word];
    if (region[word + 1] != device || !is_structure(callbacks, sizeof *callbacks) || callbacks->read || callbacks->write) {
      continue;
    }
    if (stock_write_flash == nullptr && is_readable(callbacks->write_with_attributes, 1)) {
      stock_write_flash = callbacks->write_with_attributes;
      write_constant(&callbacks->write_with_attributes, &(write_callback *){ write_flash }, sizeof(void *));
    }
    if (callbacks->write_with_attributes == write_flash) {
      return true;
    }
    if (callbacks->write_with_attributes == stock_write_flash && stock_write_flash != nullptr) {
      return disable_shortcut(ROM_WATCH, CAUSE_READ_ONLY, "");
    }
    break;
  }
  return disable_shortcut(ROM_WATCH, CAUSE_NOT_RECOGNIZED, "cfi.pflash01");
}

bool open_rom_watch(void) {
  static bool watches_resets;
  if (!enable_shortcut(ROM_WATCH,
                       FIND_MISSING(qemu_ram_get_idstr, qemu_register_reset, memory_region_owner, object_dynamic_cast))) {
    return false;
  }
  if (!watches_resets) {
    qemu_register_reset(on_reset, nullptr);
    watches_resets = true;
  }
  return true;
}

bool watch_rom(void *block, void *region) {
  static const char *const names[] = { "pc.bios", "isa-bios", "*.rom", "/rom@*" };
  for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
    if (fnmatch(names[i], qemu_ram_get_idstr(block), 0) == 0) {
      return true;
    }
  }
  void *flash = object_dynamic_cast(memory_region_owner(region), "cfi.pflash01");
  return flash != nullptr && watch_flash(region, flash);
}
