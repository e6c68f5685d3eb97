/*
 * Serializes arrays of numbers, and of structures of numbers, without QEMU's interpreter, which takes about 0.1 µs for each number.
 * They are three quarters of the numbers that a q35 machine saves.
 *
 * Such a field has a type of the shim's only during a save with shortcuts. Any other save, and every load, finds QEMU's own field.
 */
#include <endian.h>
#include <stdlib.h>
#include <string.h>
#include "vmstate.h"

enum { ARRAYS_MAX = 64, STREAM_BYTES_MAX = 64 << 10, DEVICE_FIELDS_MAX = 256 };

static struct plain_array {
  struct field_type type; /* First, so that a field's type leads here. */
  struct qemu_field *field;
  struct field stock, members[FIELDS_MAX + 1]; /* An array of numbers has one member. The last has no name. */
  size_t item_bytes;                           /* in the stream */
} plain_arrays[ARRAYS_MAX];
static size_t plain_arrays_count;

/* ---- saving ---- */

/* Copies `count` numbers to big-endian order. Each side has its own distance between them. */
static void encode_column(uint8_t *to, size_t to_step, const uint8_t *from, size_t from_step, size_t size, size_t count) {
  typedef uint16_t u16 [[gnu::aligned(1), gnu::may_alias]];
  typedef uint32_t u32 [[gnu::aligned(1), gnu::may_alias]];
  typedef uint64_t u64 [[gnu::aligned(1), gnu::may_alias]];
  for (; count > 0; count--, to += to_step, from += from_step) {
    if (size == 4) {
      *(u32 *)to = htobe32(*(const u32 *)from);
    } else if (size == 1) {
      *to = *from;
    } else if (size == 8) {
      *(u64 *)to = htobe64(*(const u64 *)from);
    } else {
      *(u16 *)to = htobe16(*(const u16 *)from);
    }
  }
}

static int save_plain_array(void *file, void *first, size_t size, const struct qemu_field *saved) {
  static uint8_t encoded[STREAM_BYTES_MAX];
  struct field field = read_field(saved, 0);
  const struct plain_array *array = (const struct plain_array *)field.type;
  size_t count = (size_t)field.count; /* Not the stock count, because virtio-queues.c lowers it. */
  uint8_t *column = memset(encoded, 0, count * array->item_bytes);
  for (const struct field *member = array->members; member->name != nullptr; member++) {
    for (int index = 0; index < count_items(member); index++, column += member->size) {
      if (member->type != &vmstate_info_unused_buffer) {
        encode_column(column, array->item_bytes, (uint8_t *)first + member->offset + index * member->size, size, member->size,
                      count);
      }
    }
  }
  qemu_put_buffer(file, encoded, count * array->item_bytes);
  return 0;
}

void save_arrays_directly(bool is_direct) {
  for (struct plain_array *array = plain_arrays; array < plain_arrays + plain_arrays_count; array++) {
    struct field field = array->stock;
    field.type = is_direct ? &array->type : field.type;
    field.flags = is_direct ? (field.flags & VMS_POINTER) | VMS_SINGLE : field.flags;
    write_field(array->field, field);
  }
}

/* ---- finding ---- */

/* Returns the saved size of one structure of the array, or 0 unless all of its members are plain and always saved. */
static size_t measure_structure(const struct field *field, int fields_word) {
  if (!is_structure(field->description, DESCRIPTION_WORDS * sizeof(void *)) || !has_only_fields(field->description, fields_word)) {
    return 0;
  }
  const void *members = field->description[fields_word];
  size_t total = 0;
  for (size_t i = 0, count = count_fields(members); i < count; i++) {
    struct field member = read_field(members, i);
    size_t bytes = measure_plain(&member);
    if (bytes == 0 || bytes > STREAM_BYTES_MAX || member.version != 0 || member.offset + bytes > field->size) {
      return 0;
    }
    total += bytes;
  }
  return total;
}

static bool is_plain_array(const struct field *field, int fields_word) {
  if (!(field->flags & VMS_ARRAY) || field->count <= 0) {
    return false;
  }
  bool has_structures = (field->flags & ~VMS_POINTER) == (VMS_STRUCT | VMS_ARRAY);
  size_t bytes = has_structures ? measure_structure(field, fields_word) * (size_t)field->count : measure_plain(field);
  return bytes > 0 && bytes <= STREAM_BYTES_MAX;
}

void add_plain_array(struct qemu_field *writable, int fields_word) {
  struct field field = read_field(writable, 0);
  if (plain_arrays_count == ARRAYS_MAX || !is_plain_array(&field, fields_word)) {
    return;
  }
  struct plain_array *array = &plain_arrays[plain_arrays_count++];
  *array = (struct plain_array){
    .type = { .name = "twinrun-plain-array", .save = save_plain_array },
    .field = writable,
    .stock = field,
    .members = { { .name = field.name, .size = field.size, .type = field.type } },
    .item_bytes = field.size,
  };
  if (field.flags & VMS_STRUCT) {
    const void *members = field.description[fields_word];
    for (size_t i = 0, count = count_fields(members); i < count; i++) {
      array->members[i] = read_field(members, i);
    }
    array->item_bytes = measure_structure(&field, fields_word);
  }
}

/* Returns the length of a list of fields, or 0 unless one of them is a plain array. */
static size_t count_device_fields(const void *fields, int fields_word) {
  bool has_array = false;
  for (size_t count = 0; count < DEVICE_FIELDS_MAX && is_structure(locate_field(fields, count), measure_fields(1)); count++) {
    struct field field = read_field(fields, count);
    if (!is_readable(field.name, 1)) {
      return has_array && field.name == nullptr ? count : 0;
    }
    has_array |= is_plain_array(&field, fields_word);
  }
  return 0;
}

struct search {
  int fields_word;
  enum cause cause;
};

/* Gives the description a writable copy of its fields. The search always continues, because names are not unique. */
static enum cause add_device_arrays(void **description, void *context) {
  struct search *search = context;
  void **fields = &description[search->fields_word];
  size_t count = count_device_fields(*fields, search->fields_word);
  void *copy = count == 0 ? nullptr : malloc(measure_fields(count + 1));
  if (copy != nullptr) {
    memcpy(copy, *fields, measure_fields(count + 1));
    for (size_t i = 0; i < count; i++) {
      add_plain_array(locate_field(copy, i), search->fields_word);
    }
    search->cause = add_patch(PLAIN_ARRAYS, fields, &copy, sizeof copy); /* If this fails, QEMU continues with its own fields. */
  }
  return CAUSE_NOT_RECOGNIZED;
}

/* A build of QEMU may lack any of these devices. */
void find_plain_arrays(int fields_word) {
  static const char *const names[] = { "ahci port", "vmmouse", "ich9_pm/pcihp", "cpu", "apic" };
  struct search search = { fields_word, CAUSE_NOT_RECOGNIZED };
  for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
    find_and_replace(names[i], add_device_arrays, &search);
  }
  if (enable_shortcut(PLAIN_ARRAYS, nullptr) && search.cause != CAUSE_NONE) {
    disable_shortcut(PLAIN_ARRAYS, search.cause, "arrays of numbers");
  }
}
