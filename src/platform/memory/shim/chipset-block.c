/*
 * QEMU saves the 16 KiB of a q35 chipset's registers as an array of bytes, one call each. As a buffer they are the same bytes in the
 * device state. Only the JSON that follows a migration's stream, which QEMU does not interpret, names another type.
 */
#include <stdlib.h>
#include <string.h>
#include "vmstate.h"

enum { REGISTER_BYTES_MAX = 64 << 10 };

struct sample_description {
  void **description;
  int fields_word;
};

static bool is_same_as_block(const struct sample_description *sample, const struct field *array, void *stock, void *changed) {
  uint8_t *device = malloc(array->offset + (size_t)array->count);
  if (device == nullptr) {
    return false;
  }
  for (int at = 0; at < array->count; at++) {
    device[array->offset + (size_t)at] = (uint8_t)(at % 251);
  }
  bool is_same = saves_same_bytes(sample->description, sample->fields_word, stock, changed, device);
  free(device);
  return is_same;
}

static enum cause replace_array(void **found, void *context) {
  const struct sample_description *sample = context;
  struct field array = read_field(found, 0), block = array;
  if (array.type != &vmstate_info_uint8 || array.size != 1 || array.flags != VMS_ARRAY || array.exists != nullptr
      || array.offset >= DEVICE_BYTES_MAX || array.count <= 0 || array.count > REGISTER_BYTES_MAX) {
    return CAUSE_NOT_RECOGNIZED;
  }
  /* Two lists of this one field. QEMU checks the flags of the end marker, so that is copied from a list of its own. */
  void *stock[2 * FIELD_WORDS_MAX], *changed[2 * FIELD_WORDS_MAX], *fields = sample->description[sample->fields_word];
  memcpy(stock, found, measure_fields(1));
  memcpy(locate_field(stock, 1), locate_field(fields, count_fields(fields)), measure_fields(1));
  memcpy(changed, stock, measure_fields(2));
  block.type = &vmstate_info_buffer;
  block.size = (size_t)array.count;
  block.flags = VMS_BUFFER;
  write_field(locate_field(changed, 0), block);
  return is_same_as_block(sample, &array, stock, changed) ? add_patch(CHIPSET_BLOCK, found, changed, measure_fields(1))
                                                          : CAUSE_DIFFERENT;
}

void patch_chipset(void **recognized, int fields_word) {
  if (enable_shortcut(CHIPSET_BLOCK, FIND_MISSING(&vmstate_info_uint8, &vmstate_info_buffer))) {
    enum cause cause = find_and_replace("chip_config", replace_array, &(struct sample_description){ recognized, fields_word });
    if (cause != CAUSE_NONE) {
      disable_shortcut(CHIPSET_BLOCK, cause, "chip_config");
    }
  }
}
