/* The descriptions of virtio queues in an unknown QEMU: the shim leaves them alone, or the saved bytes stay the same. */
#include "sample-saves.c"
#include "virtio-queues.c"
#include "driver.h"

enum { FIELDS_WORD = 9 };

const struct field_type vmstate_info_bool = { .name = "bool" }, vmstate_info_uint32 = { .name = "uint32" };

/* Padded, because the shim may read whatever follows them in QEMU's data. */
static void *device_fields[2 * FIELDS_MAX * FIELD_WORDS_MAX], *queue_fields[2 * FIELDS_MAX * FIELD_WORDS_MAX];
static void *device_description[DESCRIPTION_WORDS], *queue_description[DESCRIPTION_WORDS];
static alignas(8) char other_data[1024];

static uint8_t stream[2 * sizeof zeros];
static size_t stream_bytes;

void *qio_channel_file_new_fd(int fd) {
  return (void *)(intptr_t)fd;
}
void *qemu_file_new_output(void *channel) {
  stream_bytes = 0;
  return channel;
}
void object_unref(void *object) {}
void qemu_put_buffer(void *file, const uint8_t *from, size_t bytes) {
  memcpy(stream + stream_bytes, from, bytes);
  stream_bytes += bytes;
}
int qemu_fclose(void *file) {
  CHECK(write((int)(intptr_t)file, stream, stream_bytes) >= 0);
  return close((int)(intptr_t)file);
}
int vmstate_save_state(void *file, void *description, void *device, void *json, void *error) {
  const void *fields = ((void **)description)[FIELDS_WORD];
  for (size_t number = 0; read_field(fields, number).name != nullptr; number++) {
    const struct field decoded = read_field(fields, number), *field = &decoded;
    uint8_t *at = find_queues(field, device);
    for (int index = 0; index < count_items(field); index++, at += field->size) {
      if (field->flags & VMS_STRUCT) {
        vmstate_save_state(file, field->description, at, nullptr, nullptr);
      } else if (field->type->save != nullptr) {
        field->type->save(file, at, field->size, locate_field(fields, number));
      } else {
        for (size_t left = field->size; left > 0; left--) {
          qemu_put_buffer(file, at + left - 1, 1);
        }
      }
    }
  }
  return 0;
}

static void *draw_pointer(const void *usual) {
  return draw(40) ? (void *)usual : draw(2) ? other_data + draw(16) : (void *)draw_unusual(0, 2);
}

static struct field mutate_field(struct field field) {
  field.name = draw_pointer("field");
  field.offset = draw_unusual(field.offset, field.flags & VMS_STRUCT ? 2 : 8);
  field.size = draw_unusual(field.size, 8);
  field.count = (int)draw_unusual(field.count, 8);
  field.flags = (int)draw_unusual(field.flags, 8);
  field.type = draw_pointer(&vmstate_info_uint32);
  field.description = draw_pointer(queue_description);
  field.exists = draw_pointer(nullptr);
  return field;
}

static void draw_descriptions(void) {
  for (int word = 1; word < DESCRIPTION_WORDS; word++) {
    device_description[word] = draw_pointer(word == FIELDS_WORD ? (void *)device_fields : word == 1 ? other_data : nullptr);
    queue_description[word] = draw_pointer(word == FIELDS_WORD ? queue_fields : nullptr);
  }
  memset(device_fields, 0, sizeof device_fields);
  uint32_t plain = draw(draw(2) ? 2 : FIELDS_MAX + 2);
  for (uint32_t index = 0; index < plain; index++) {
    struct field field = { .name = "plain", .size = 4, .type = &vmstate_info_uint32, .flags = VMS_SINGLE };
    write_field(locate_field(device_fields, index), index == 0 ? mutate_field(field) : field);
  }
  int flags = VMS_STRUCT | VMS_ARRAY | (draw(2) ? VMS_POINTER : 0);
  write_field(locate_field(device_fields, plain),
              mutate_field((struct field){ .offset = 64, .size = 32, .count = QUEUES, .flags = flags }));
  write_field(locate_field(queue_fields, 0),
              mutate_field((struct field){ .offset = 8, .size = 4, .count = 2, .flags = VMS_ARRAY }));
}

static void compare_random_device(void **stock) {
  static uint8_t expected[SAMPLE_BYTES_MAX], actual[SAMPLE_BYTES_MAX];
  const struct field *queues = &arrays->queues;
  uint8_t *device = calloc(1, DEVICE_BYTES_MAX + QUEUES * ITEM_BYTES_MAX);
  if (queues->flags & VMS_POINTER) {
    *(void **)(device + queues->offset) = calloc(QUEUES, queues->size);
  }
  for (uint32_t marks = draw(10); marks > 0; marks--) {
    find_queues(queues, device)[draw(QUEUES * queues->size)] = 1;
  }
  ssize_t bytes = save(stock, device, expected);
  CHECK(bytes > 0 && save(device_description, device, actual) == bytes && memcmp(expected, actual, bytes) == 0);
  add_plain_array(arrays->shortened, FIELDS_WORD);
  save_arrays_directly(true);
  CHECK(read_field(arrays->shortened, 0).flags & VMS_SINGLE);
  CHECK(save(device_description, device, actual) == bytes && memcmp(expected, actual, bytes) == 0);
}

bool fuzz(void) {
  CHECK(find_qemu_program());
  for (int step = 0; step < 20; step++) {
    size_t layout = draw(2);
    CHECK(select_field_layout(layout));
    draw_descriptions();
    CHECK(select_field_layout(draw(8) ? layout : !layout)); /* The shim tries each. */
    void **stock = copy_bytes(device_description, sizeof device_description).iov_base;
    if (replace_fields(device_description, arrays) == CAUSE_NONE) {
      compare_random_device(stock);
      CHECK(select_patches(0) && memcmp(stock, device_description, sizeof device_description) == 0);
      return true;
    }
    CHECK(memcmp(stock, device_description, sizeof device_description) == 0);
  }
  return false;
}
