/*
 * Reads and sets the write caches of the disks, which QEMU's device state lacks. ../../qemu/write-cache.ts has the format of the
 * record, and decides what to set.
 *
 * QEMU has no command that sets the cache of an attached disk. So the shim adds properties to QEMU's root object, for `qom-set`.
 * The value names a device as `query-block` does.
 */
#define _GNU_SOURCE
#include <endian.h>
#include <string.h>
#include "shim.h"

/* The section's name, instance and version. Its content has a length and GLOBAL_STATE_BYTES, of which QEMU uses the first 34. */
static const char SECTION[] = "\x0bglobalstate\0\0\0\0\0\0\0\1";
enum { SECTION_BYTES = sizeof SECTION - 1, GLOBAL_STATE_BYTES = 100, RECORD_END = SECTION_BYTES + 4 + GLOBAL_STATE_BYTES };
enum { RECORD_MAGIC = 0x574331 /* "WC1" */, DISKS_MAX = CACHE_RECORD_WORDS - 1 };
/* The reserved byte after `writeback` in the configuration of virtio-blk. */
enum { VIRTIO_BLK_UNUSED_OFFSET = 33 };

typedef void setter(void *object, const char *value, void **error);
QEMU_SYMBOL extern void *object_get_root(void);
QEMU_SYMBOL extern void *object_property_add_str(void *object, const char *name, void *get, setter *set);
QEMU_SYMBOL extern void *object_dynamic_cast(void *object, const char *type);
QEMU_SYMBOL extern void *blk_all_next(void *backend);
QEMU_SYMBOL extern void *blk_by_qdev_id(const char *id, void **error);
QEMU_SYMBOL extern void *blk_get_attached_dev(void *backend);
QEMU_SYMBOL extern char *blk_get_attached_dev_id(void *backend);
QEMU_SYMBOL extern bool blk_enable_write_cache(void *backend);
QEMU_SYMBOL extern void blk_set_enable_write_cache(void *backend, bool is_on);
QEMU_SYMBOL extern void virtio_config_writeb(void *device, uint32_t offset, uint32_t value);
QEMU_SYMBOL extern void g_free(void *memory);

static bool has_symbols;

/* ---- the record ---- */

/* FNV-1a */
static uint32_t hash_device_name(void *backend) {
  char *name = blk_get_attached_dev_id(backend);
  uint32_t hash = 0x811c9dc5;
  for (const char *at = name; *at != '\0'; at++) {
    hash = (hash ^ (uint8_t)*at) * 0x01000193;
  }
  g_free(name);
  return hash;
}

void publish_write_caches(void) {
  if (!has_symbols) {
    return;
  }
  uint32_t record[CACHE_RECORD_WORDS] = { 0 }, count = 0;
  for (void *backend = blk_all_next(nullptr); backend != nullptr && count <= DISKS_MAX; backend = blk_all_next(backend)) {
    if (!blk_enable_write_cache(backend) && blk_get_attached_dev(backend) != nullptr && ++count <= DISKS_MAX) {
      record[DISKS_MAX - count] = htobe32(hash_device_name(backend));
    }
  }
  record[DISKS_MAX] = htobe32(RECORD_MAGIC << 8 | count);
  memcpy(shared->cache_record, record, sizeof record);
}

/* The search runs backwards, because only hot-plugged devices follow the section. */
size_t find_cache_record_space(const uint8_t *state, size_t bytes) {
  static const uint8_t unused[sizeof shared->cache_record];
  const uint8_t *at = state + (bytes < RECORD_END ? 0 : bytes - RECORD_END + 1);
  while ((at = memrchr(state, SECTION[0], (size_t)(at - state))) != nullptr) {
    if (memcmp(at, SECTION, SECTION_BYTES) == 0) {
      const uint8_t *space = at + RECORD_END - sizeof unused;
      return memcmp(space, unused, sizeof unused) == 0 ? (size_t)(space - state) : 0;
    }
  }
  return 0;
}

/* ---- the properties ---- */

static void set_cache(const char *device, bool is_on, void **error) {
  void *backend = blk_by_qdev_id(device, error);
  if (backend != nullptr) {
    blk_set_enable_write_cache(backend, is_on);
  }
}

static void turn_on(void *root, const char *device, void **error) {
  (void)root;
  set_cache(device, true, error);
}

static void turn_off(void *root, const char *device, void **error) {
  (void)root;
  set_cache(device, false, error);
}

/* Any write to the configuration makes virtio-blk apply all of it. Another kind of device gets the safe setting. */
static void apply_virtio_config(void *root, const char *device, void **error) {
  (void)root;
  void *backend = blk_by_qdev_id(device, error);
  if (backend == nullptr) {
    return;
  }
  blk_set_enable_write_cache(backend, false);
  void *disk = object_dynamic_cast(blk_get_attached_dev(backend), "virtio-blk-device");
  if (disk != nullptr) {
    virtio_config_writeb(disk, VIRTIO_BLK_UNUSED_OFFSET, 0);
  }
}

void init_write_caches(void) {
  has_symbols = object_get_root && object_property_add_str && object_dynamic_cast && blk_all_next && blk_by_qdev_id
                && blk_get_attached_dev && blk_get_attached_dev_id && blk_enable_write_cache && blk_set_enable_write_cache
                && virtio_config_writeb && g_free;
  if (has_symbols) {
    object_property_add_str(object_get_root(), "twinrun-write-cache-on", nullptr, turn_on);
    object_property_add_str(object_get_root(), "twinrun-write-cache-off", nullptr, turn_off);
    object_property_add_str(object_get_root(), "twinrun-write-cache-virtio", nullptr, apply_virtio_config);
  }
}
