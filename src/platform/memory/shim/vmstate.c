/* Finds and validates QEMU's descriptions of device state. See vmstate.h. */
#define _GNU_SOURCE
#include <link.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>
#include "vmstate.h"

static struct dl_phdr_info program;

static bool is_in_segment(uint32_t type, const void *address, size_t bytes) {
  for (const ElfW(Phdr) *segment = program.dlpi_phdr; segment < program.dlpi_phdr + program.dlpi_phnum; segment++) {
    uintptr_t offset = (uintptr_t)address - program.dlpi_addr - segment->p_vaddr;
    if (segment->p_type == type && (segment->p_flags & PF_R) && offset < segment->p_memsz && bytes <= segment->p_memsz - offset) {
      return true;
    }
  }
  return false;
}

bool is_readable(const void *address, size_t bytes) {
  return is_in_segment(PT_LOAD, address, bytes);
}

bool is_structure(const void *address, size_t bytes) {
  return (uintptr_t)address % sizeof(void *) == 0 && is_readable(address, bytes);
}

static int select_qemu(struct dl_phdr_info *object, size_t size, void *unused) {
  (void)size, (void)unused;
  program = *object;
  return is_readable(&vmstate_info_bool, 1);
}

bool find_qemu_program(void) {
  return dl_iterate_phdr(select_qemu, nullptr) != 0;
}

enum cause find_and_replace(const char *name, enum cause (*replace)(void **found, void *context), void *context) {
  size_t name_bytes = strlen(name) + 1;
  enum cause result = CAUSE_NOT_RECOGNIZED;
  for (const ElfW(Phdr) *segment = program.dlpi_phdr; segment < program.dlpi_phdr + program.dlpi_phnum; segment++) {
    if (segment->p_type != PT_LOAD || !(segment->p_flags & PF_W)) {
      continue;
    }
    void **word = (void **)((program.dlpi_addr + segment->p_vaddr) & -sizeof *word),
         **end = word + segment->p_filesz / sizeof *word;
    for (; result == CAUSE_NOT_RECOGNIZED && word + DESCRIPTION_WORDS <= end; word++) {
      if ((uintptr_t)*word > program.dlpi_addr && is_readable(*word, name_bytes) && memcmp(*word, name, name_bytes) == 0) {
        result = replace(word, context);
      }
    }
  }
  return result;
}

/* The loader has made the whole pages of constant data read-only. */
bool write_constant(void *target, const void *value, size_t bytes) {
  size_t page_bytes = (size_t)getpagesize();
  uint8_t *page = (uint8_t *)((uintptr_t)target & -page_bytes), *end = (uint8_t *)target + bytes;
  if (mprotect(page, (size_t)(end - page), PROT_READ | PROT_WRITE) != 0) {
    return false;
  }
  memcpy(target, value, bytes);
  for (; page < end && is_in_segment(PT_GNU_RELRO, page + page_bytes - 1, 1); page += page_bytes) {
    mprotect(page, page_bytes, PROT_READ);
  }
  return true;
}

/* ---- fields ---- */

/* Every layout begins with the name, and ends with these members. */
struct field_end {
  const struct field_type *type;
  int flags;
  void **description;
  int version, struct_version;
  void *exists;
};

/* Byte offsets in a VMStateField. */
static const struct field_layout {
  size_t offset, size, count, end;
} layouts[] = {
  { .offset = 16, .size = 24, .count = 40, .end = 64 }, /* QEMU 7.2 to 10.2 */
  { .offset = 8, .size = 16, .count = 48, .end = 56 },  /* QEMU 11.1 */
}, *layout = layouts;

bool select_field_layout(size_t index) {
  bool exists = index < sizeof layouts / sizeof *layouts;
  layout = exists ? &layouts[index] : layouts;
  return exists;
}

size_t measure_fields(size_t count) {
  return count * (layout->end + sizeof(struct field_end));
}

struct qemu_field *locate_field(const void *fields, size_t index) {
  return (struct qemu_field *)((uintptr_t)fields + measure_fields(index));
}

int *locate_count(struct qemu_field *field) {
  return (int *)((uint8_t *)field + layout->count);
}

struct field read_field(const void *fields, size_t index) {
  const uint8_t *from = (const uint8_t *)locate_field(fields, index);
  struct field_end end;
  memcpy(&end, from + layout->end, sizeof end);
  struct field field = {
    .type = end.type, .flags = end.flags, .description = end.description, .version = end.version, .exists = end.exists
  };
  memcpy(&field.name, from, sizeof field.name);
  memcpy(&field.offset, from + layout->offset, sizeof field.offset);
  memcpy(&field.size, from + layout->size, sizeof field.size);
  memcpy(&field.count, from + layout->count, sizeof field.count);
  return field;
}

void write_field(struct qemu_field *target, struct field field) {
  uint8_t *to = (uint8_t *)target;
  struct field_end end;
  memcpy(&end, to + layout->end, sizeof end);
  end = (struct field_end){ field.type, field.flags, field.description, field.version, end.struct_version, field.exists };
  memcpy(to + layout->end, &end, sizeof end);
  memcpy(to, &field.name, sizeof field.name);
  memcpy(to + layout->offset, &field.offset, sizeof field.offset);
  memcpy(to + layout->size, &field.size, sizeof field.size);
  memcpy(to + layout->count, &field.count, sizeof field.count);
}

size_t count_fields(const void *fields) {
  for (size_t count = 0; count <= FIELDS_MAX && is_structure(locate_field(fields, count), measure_fields(1)); count++) {
    struct field field = read_field(fields, count);
    if (field.name == nullptr) {
      return count;
    }
    if (!is_readable(field.name, 1) || field.exists != nullptr || field.offset >= DEVICE_BYTES_MAX || field.size > ITEM_BYTES_MAX) {
      break;
    }
  }
  return 0;
}

static size_t measure_number(const struct field_type *type) {
  return type == &vmstate_info_bool || type == &vmstate_info_uint8 ? 1
         : type == &vmstate_info_uint16                            ? 2
         : type == &vmstate_info_uint32                            ? 4
         : type == &vmstate_info_uint64                            ? 8
                                                                   : 0;
}

size_t measure_plain(const struct field *field) {
  int count = count_items(field);
  bool is_plain = field->type != nullptr
                  && (field->type == &vmstate_info_unused_buffer || field->size == measure_number(field->type))
                  && !(field->flags & ~(VMS_SINGLE | VMS_ARRAY | VMS_BUFFER));
  return is_plain && count > 0 && field->size <= ITEM_BYTES_MAX ? field->size * (size_t)count : 0;
}

int count_hooks(void **description, int fields_word) {
  int count = 0;
  for (int word = 1; word < fields_word; word++) {
    count += is_readable(description[word], 1);
  }
  return count;
}

bool has_only_fields(void **description, int fields_word) {
  return count_hooks(description, fields_word) == 0 && !is_readable(description[fields_word + 1], 1);
}
