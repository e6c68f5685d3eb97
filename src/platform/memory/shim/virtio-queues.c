/*
 * Makes QEMU save the unused queues of a virtio device as one block of zeros. The stream stays byte for byte that of stock QEMU.
 *
 * QEMU saves arrays of 1,024 queues for every virtio device, field by field, however few the device has. With KubeVirt's
 * devices that is three quarters of its work for a checkpoint. The description of each array gets two more fields, which
 * load nothing:
 *
 *   before the array   shortens the array to the last queue that is not all zeros
 *   after the array    writes the zeros of the other queues, and restores the length
 *
 * The length comes from the data and not from the device's number of queues, because a guest can write to the registers of a
 * queue that does not exist. QEMU saves and loads devices under its big lock, so one description serves all devices.
 *
 * QEMU does not export the descriptions, and their layout is no stable interface. So they are found by name and validated,
 * and samples are saved both ways and compared. A description that fails a step stays as it is, and `queue_saving` reports
 * why.
 *
 * The only other large array of a q35 machine is treated here too: see save_chipset_as_block.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <link.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>
#include "shim.h"

enum { QUEUES = 1024, QUEUE_BYTES_MAX = 1024, SAVED_BYTES_MAX = 64, FIELDS_MAX = 8, DESCRIPTION_WORDS = 16 };
enum { DEVICE_BYTES_MAX = 1 << 20, PREFETCHED_QUEUES = 16 };
enum { VMS_SINGLE = 1, VMS_POINTER = 2, VMS_ARRAY = 4, VMS_STRUCT = 8, VMS_BUFFER = 0x20 };

/* QEMU's VMStateField and VMStateInfo. Of a VMStateDescription it is only assumed that it begins with its name. */
struct field {
  const char *name, *error_hint;
  size_t offset, size, start;
  int count;
  size_t count_offset, size_offset;
  const struct field_type *type;
  int flags;
  void **description;
  int version, struct_version;
  void *exists;
};
typedef int transfer(void *file, void *value, size_t size, const struct field *field);
struct field_type {
  const char *name;
  transfer *load, *save;
  void *reserved[4];
};

extern const struct field_type vmstate_info_bool QEMU_SYMBOL, vmstate_info_uint16 QEMU_SYMBOL, vmstate_info_uint32 QEMU_SYMBOL,
  vmstate_info_uint64 QEMU_SYMBOL, vmstate_info_unused_buffer QEMU_SYMBOL, vmstate_info_uint8 QEMU_SYMBOL,
  vmstate_info_buffer QEMU_SYMBOL;
extern int vmstate_save_state(void *file, void *description, void *device, void *json, void *error) QEMU_SYMBOL;
extern void *qio_channel_file_new_fd(int fd) QEMU_SYMBOL;
extern void *qemu_file_new_output(void *channel) QEMU_SYMBOL;
extern void qemu_put_buffer(void *file, const uint8_t *from, size_t bytes) QEMU_SYMBOL;
extern int qemu_fclose(void *file) QEMU_SYMBOL;
extern void object_unref(void *object) QEMU_SYMBOL;
extern void qemu_add_machine_init_done_notifier(void *notifier) QEMU_SYMBOL;

static struct array {
  const char *name;
  struct field fields[FIELDS_MAX + 3]; /* QEMU's, our two, and the end marker */
  struct field *queues;                /* one of `fields` */
  size_t from, to;                     /* the part of a queue's memory that is saved */
  size_t saved_bytes;                  /* of one queue in the stream */
} arrays[] = { { .name = "virtio/virtqueues" }, { .name = "virtio/ringsize" }, { .name = "virtio_pci/modern_state" } };

static uint8_t zeros[QUEUES * SAVED_BYTES_MAX];

/* ---- The two fields ---- */

static struct array *array_of(const struct field *field) {
  return &arrays[((uintptr_t)field - (uintptr_t)arrays) / sizeof *arrays];
}

static uint8_t *find_queues(const struct field *queues, void *device) {
  uint8_t *at = (uint8_t *)device + queues->offset;
  return queues->flags & VMS_POINTER ? *(uint8_t **)at : at;
}

static int shorten(void *file, void *device, size_t size, const struct field *field) {
  (void)file, (void)size;
  struct array *array = array_of(field);
  const uint8_t *first = find_queues(array->queues, device) + array->from;
  size_t count = QUEUES;
  while (count > 0 && memcmp(first + (count - 1) * array->queues->size, zeros, array->to - array->from) == 0) {
    count--;
    __builtin_prefetch(first + (count - PREFETCHED_QUEUES) % QUEUES * array->queues->size);
  }
  array->queues->count = (int)count;
  return 0;
}

static int restore_length(void *file, void *device, size_t size, const struct field *field) {
  (void)file, (void)device, (void)size;
  array_of(field)->queues->count = QUEUES;
  return 0;
}

static int write_zeros(void *file, void *device, size_t size, const struct field *field) {
  const struct array *array = array_of(field);
  qemu_put_buffer(file, zeros, (size_t)(QUEUES - array->queues->count) * array->saved_bytes);
  return restore_length(file, device, size, field);
}

static const struct field_type before_array = { .name = "twinrun-used-queues", .load = restore_length, .save = shorten };
static const struct field_type after_array = { .name = "twinrun-unused-queues", .load = restore_length, .save = write_zeros };

/* ---- Finding and validating a description ---- */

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

static bool is_readable(const void *address, size_t bytes) {
  return is_in_segment(PT_LOAD, address, bytes);
}

static bool is_structure(const void *address, size_t bytes) {
  return (uintptr_t)address % sizeof(void *) == 0 && is_readable(address, bytes);
}

static int select_qemu(struct dl_phdr_info *object, size_t size, void *unused) {
  (void)size, (void)unused;
  program = *object;
  return is_readable(&vmstate_info_bool, 1);
}

/* Returns 0 unless this is a short list of unconditional fields. */
static size_t count_fields(const struct field *fields) {
  for (size_t count = 0; count <= FIELDS_MAX && is_structure(&fields[count], sizeof *fields); count++) {
    const struct field *field = &fields[count];
    if (field->name == NULL) {
      return count;
    }
    if (!is_readable(field->name, 1) || field->exists != NULL || field->offset >= DEVICE_BYTES_MAX
        || field->size > QUEUE_BYTES_MAX) {
      break;
    }
  }
  return 0;
}

/* Returns the size of a field that is saved as the same number of zeros when it is zero in memory, otherwise 0. */
static size_t measure_plain(const struct field *field) {
  const struct field_type *type = field->type;
  bool is_plain = type == &vmstate_info_bool || type == &vmstate_info_uint16 || type == &vmstate_info_uint32
                  || type == &vmstate_info_uint64 || type == &vmstate_info_unused_buffer;
  if (!is_plain || type == NULL || (field->flags & ~(VMS_SINGLE | VMS_ARRAY | VMS_BUFFER))) {
    return 0;
  }
  size_t bytes = field->size * (field->flags & VMS_ARRAY ? (size_t)field->count : 1);
  return bytes <= SAVED_BYTES_MAX ? bytes : 0;
}

static bool measure_queue(struct array *array, const struct field *members, size_t queue_bytes) {
  array->from = SIZE_MAX;
  array->to = array->saved_bytes = 0;
  for (size_t i = 0, count = count_fields(members); i < count; i++) {
    size_t from = members[i].offset, bytes = measure_plain(&members[i]);
    if (bytes == 0) {
      return false;
    }
    array->from = from < array->from ? from : array->from;
    array->to = from + bytes > array->to ? from + bytes : array->to;
    array->saved_bytes += bytes;
  }
  return array->saved_bytes > 0 && array->saved_bytes <= SAVED_BYTES_MAX && array->to <= queue_bytes;
}

/* Fills `array` if that word of the description points to a list of plain fields that ends with the queues. */
static bool build_fields(struct array *array, void **description, int word) {
  const struct field *stock = description[word];
  size_t count = count_fields(stock), plain = 0;
  while (plain < count && measure_plain(&stock[plain]) > 0) {
    plain++;
  }
  if (plain + 1 != count) {
    return false;
  }
  const struct field *queues = &stock[plain];
  if (queues->count != QUEUES || (queues->flags & ~VMS_POINTER) != (VMS_STRUCT | VMS_ARRAY)
      || ((queues->flags & VMS_POINTER) && queues->offset % sizeof(void *) != 0)
      || !is_structure(queues->description, DESCRIPTION_WORDS * sizeof(void *))
      || !measure_queue(array, queues->description[word], queues->size)) {
    return false;
  }
  struct field *next = mempcpy(array->fields, stock, plain * sizeof *stock);
  next[0] = (struct field){ .name = before_array.name, .type = &before_array, .flags = VMS_SINGLE };
  next[1] = *queues;
  next[2] = (struct field){ .name = after_array.name, .type = &after_array, .flags = VMS_SINGLE };
  next[3] = stock[count];
  array->queues = &next[1];
  return true;
}

/* ---- The comparison ---- */

/* Returns the length of the stream, or -1. */
static ssize_t save(void **description, void *device, uint8_t *stream, size_t capacity) {
  int fd = memfd_create("twinrun-queues", MFD_CLOEXEC), channel_fd = fcntl(fd, F_DUPFD_CLOEXEC, 0);
  ssize_t bytes = -1;
  if (channel_fd >= 0) {
    void *channel = qio_channel_file_new_fd(channel_fd), *file = qemu_file_new_output(channel);
    object_unref(channel);
    int error = vmstate_save_state(file, description, device, NULL, NULL);
    bytes = qemu_fclose(file) == 0 && error == 0 ? pread(fd, stream, capacity, 0) : -1;
  }
  close(fd);
  return bytes;
}

/* The sample device gets more and more queues, with gaps between them. */
static bool saves_same_bytes(const struct array *array, void **stock, void **changed) {
  static const size_t used[] = { 0, 2, 63, QUEUES - 2, QUEUES - 1 };
  struct {
    uint8_t device[DEVICE_BYTES_MAX + QUEUES * QUEUE_BYTES_MAX], expected[2 * sizeof zeros], actual[2 * sizeof zeros];
  } *sample = calloc(1, sizeof *sample);
  if (sample == NULL) {
    return false;
  }
  if (array->queues->flags & VMS_POINTER) {
    *(void **)(sample->device + array->queues->offset) = sample->device + DEVICE_BYTES_MAX;
  }
  bool is_same = true;
  for (size_t i = 0; is_same && i < sizeof used / sizeof *used; i++) {
    memset(find_queues(array->queues, sample->device) + used[i] * array->queues->size, 1, array->queues->size);
    ssize_t bytes = save(stock, sample->device, sample->expected, sizeof sample->expected);
    is_same = bytes > 0 && save(changed, sample->device, sample->actual, sizeof sample->actual) == bytes
              && memcmp(sample->expected, sample->actual, (size_t)bytes) == 0;
  }
  free(sample);
  return is_same;
}

/* ---- Installing ---- */

/* The loader has made the whole pages of constant data read-only. */
static bool write_constant(void *target, const void *value, size_t bytes) {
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

/* QEMU's hooks must not get a sample device. Only `needed` is expected, which the comparison does not call. */
static bool has_hooks(void **description, int fields_word, int expected) {
  int pointers = 0;
  for (int word = 1; word <= fields_word + 1; word++) {
    pointers += word != fields_word && is_readable(description[word], 1);
  }
  return pointers != expected;
}

static uint32_t replace_fields(void **description, void *context) {
  struct array *array = context;
  for (int word = 1; word < DESCRIPTION_WORDS - 1; word++) {
    if (build_fields(array, description, word) && !has_hooks(description, word, 1)
        && !has_hooks(array->queues->description, word, 0)) {
      void *changed[DESCRIPTION_WORDS];
      memcpy(changed, description, sizeof changed);
      changed[word] = array->fields;
      return !saves_same_bytes(array, description, changed)                        ? QUEUES_DIFFERENT
             : write_constant(&description[word], &changed[word], sizeof *changed) ? QUEUES_FAST
                                                                                   : QUEUES_READ_ONLY;
    }
  }
  return QUEUES_NOT_FOUND;
}

/*
 * QEMU saves the 16 KiB of the chipset's registers as an array of bytes, one call each. As a buffer they are the same bytes
 * in the device state. Only the JSON that follows a migration's stream, which QEMU does not interpret, names another type.
 */
static uint32_t save_chipset_as_block(void **found, void *unused) {
  (void)unused;
  struct field field;
  memcpy(&field, found, sizeof field);
  if (field.type != &vmstate_info_uint8 || field.size != 1 || field.flags != VMS_ARRAY || !&vmstate_info_buffer) {
    return QUEUES_NOT_FOUND;
  }
  field.type = &vmstate_info_buffer;
  field.size = (size_t)field.count;
  field.flags = VMS_BUFFER;
  return write_constant(found, &field, sizeof field) ? QUEUES_FAST : QUEUES_READ_ONLY;
}

/* Calls `replace` with each word of QEMU's data that points to `name`, until one is recognized. */
static uint32_t find_and_replace(const char *name, uint32_t (*replace)(void **found, void *context), void *context) {
  size_t name_bytes = strlen(name) + 1;
  uint32_t result = QUEUES_NOT_FOUND;
  for (const ElfW(Phdr) *segment = program.dlpi_phdr; segment < program.dlpi_phdr + program.dlpi_phnum; segment++) {
    if (segment->p_type != PT_LOAD || !(segment->p_flags & PF_W)) {
      continue;
    }
    void **word = (void **)((program.dlpi_addr + segment->p_vaddr) & -sizeof *word),
         **end = word + segment->p_filesz / sizeof *word;
    for (; result == QUEUES_NOT_FOUND && word + DESCRIPTION_WORDS <= end; word++) {
      if ((uintptr_t)*word > program.dlpi_addr && is_readable(*word, name_bytes) && memcmp(*word, name, name_bytes) == 0) {
        result = replace(word, context);
      }
    }
  }
  return result;
}

static void on_machine_ready(void *notifier, void *unused) {
  (void)notifier, (void)unused;
  uint32_t status = QUEUES_FAST;
  for (size_t i = 0; i < sizeof arrays / sizeof *arrays; i++) {
    uint32_t result = find_and_replace(arrays[i].name, replace_fields, &arrays[i]);
    status = result == QUEUES_FAST ? status : result;
  }
  if (status == QUEUES_FAST) { /* The comparisons have confirmed the layout of a field. */
    find_and_replace("chip_config", save_chipset_as_block, NULL);
  }
  shared->queue_saving = status;
}

void skip_unused_queues(void) {
  static struct {
    void (*notify)(void *, void *);
    void *links[2];
  } notifier = { .notify = on_machine_ready };
  if (!vmstate_save_state || !qio_channel_file_new_fd || !qemu_file_new_output || !qemu_put_buffer || !qemu_fclose || !object_unref
      || !qemu_add_machine_init_done_notifier || !dl_iterate_phdr(select_qemu, NULL)) {
    shared->queue_saving = QUEUES_NOT_FOUND;
    return;
  }
  qemu_add_machine_init_done_notifier(&notifier);
}
