/*
 * VMState, QEMU's descriptions of what it saves of a device. QEMU does not export them, and their layout is no stable interface. So
 * they are found by name in QEMU's data, and each pointer is validated before it is followed.
 */
#ifndef TWINRUN_VMSTATE_H
#define TWINRUN_VMSTATE_H
#include "shortcuts.h"

enum { FIELDS_MAX = 8, DESCRIPTION_WORDS = 16, DEVICE_BYTES_MAX = 1 << 20, ITEM_BYTES_MAX = 1024 };
enum { VMS_SINGLE = 1, VMS_POINTER = 2, VMS_ARRAY = 4, VMS_STRUCT = 8, VMS_BUFFER = 0x20 };

/* QEMU's VMStateField, whose layout depends on the version. A VMStateDescription is only assumed to begin with its name. */
struct qemu_field;
enum { FIELD_WORDS_MAX = 13 };

/* The members that the shim uses, in any layout. */
struct field {
  const char *name;
  size_t offset, size;
  int count, flags, version;
  const struct field_type *type;
  void **description;
  void *exists;
};

/* QEMU's VMStateInfo. Later versions prefer the reserved callbacks, if they are set. */
typedef int transfer(void *file, void *value, size_t size, const struct qemu_field *field);
struct field_type {
  const char *name;
  transfer *load, *save;
  void *reserved[4];
};

QEMU_SYMBOL extern const struct field_type vmstate_info_bool, vmstate_info_uint8, vmstate_info_uint16, vmstate_info_uint32,
  vmstate_info_uint64, vmstate_info_unused_buffer, vmstate_info_buffer;
QEMU_SYMBOL extern void qemu_put_buffer(void *file, const uint8_t *from, size_t bytes);

static inline int count_items(const struct field *field) {
  return field->flags & VMS_ARRAY ? field->count : 1;
}

#pragma GCC visibility push(hidden)
/* Must succeed before any other function here is called. */
bool find_qemu_program(void);
/* Both are true only inside QEMU's executable. */
bool is_readable(const void *address, size_t bytes);
bool is_structure(const void *address, size_t bytes);
/* Calls `replace` with each word of QEMU's data that points to `name`, until it returns anything but CAUSE_NOT_RECOGNIZED. */
enum cause find_and_replace(const char *name, enum cause (*replace)(void **found, void *context), void *context);
bool write_constant(void *target, const void *value, size_t bytes);

/* Selects one of the known layouts of a field for the functions below. False if there is no such layout. */
bool select_field_layout(size_t index);
size_t measure_fields(size_t count);
struct qemu_field *locate_field(const void *fields, size_t index);
struct field read_field(const void *fields, size_t index);
/* Leaves the other members as they are. */
void write_field(struct qemu_field *target, struct field field);
int *locate_count(struct qemu_field *field);

/* Returns 0 unless this is a short list of unconditional fields. */
size_t count_fields(const void *fields);
/* Returns the saved size of an unsigned number, an array of them, or padding. Otherwise 0. */
size_t measure_plain(const struct field *field);
/* `description[fields_word]` points to the fields. The hooks come before it, and the list of subsections after it. */
int count_hooks(void **description, int fields_word);
bool has_only_fields(void **description, int fields_word);

/* ---- description-patches.c ---- */

/* Changes QEMU's constant data for a shortcut, and remembers what it was. */
enum cause add_patch(enum shortcut shortcut, void *target, const void *value, size_t bytes);
/* Applies the patches of these shortcuts, one bit for each, and restores QEMU's own data for the others. */
bool select_patches(uint32_t shortcuts);
/* The shortcuts of the shim's own save that is under way, one bit for each. 0 in any other save. */
extern uint32_t taken_shortcuts;

/* ---- sample-saves.c ---- */

const char *find_missing_sample_symbol(void);
/* Saves a made-up device with two lists of fields. `description` supplies the rest, except for subsections. */
bool saves_same_bytes(void **description, int fields_word, const void *stock, const void *changed, void *device);

/* ---- the shortcuts ---- */

/* Returns a description that has only fields, and its `fields_word`. nullptr if no array has the selected layout. */
void **patch_virtio_queues(int *fields_word);
void patch_chipset(void **recognized, int fields_word);
/* Does nothing unless the field is plain. It must be writable, and is never freed. */
void add_plain_array(struct qemu_field *field, int fields_word);
void find_plain_arrays(int fields_word);
void save_arrays_directly(bool is_direct);
#pragma GCC visibility pop

#endif
