/* QEMU's arguments and environment: any text yields a usable ring, and only exact words select a mode. */
#include "driver.h"

bool fuzz(void) {
  static const char *const options[] = { "-incoming", "aio=io_uring", "virtio-balloon,free-page-reporting=on",
                                         "free-page-reporting", "{\"free-page-reporting\":false}" };
  static const char *const sizes[] = { "4096", "2048", "65536", "1073741824", "4294971392", "18446744073709555712" };
  static const char *const settings[] = { "on", "off", "all" };
  char *arguments[6] = { nullptr };
  bool has_incoming = false;
  for (uint32_t index = 0, count = draw(COUNT(arguments)); index < count; index++) {
    arguments[index] = mutate_text(PICK(options));
    has_incoming |= strcmp(arguments[index], "-incoming") == 0;
  }
  const char *size = mutate_text(PICK(sizes)), *output = mutate_text("held"), *setting = mutate_text(PICK(settings));
  setenv("TWINRUN_RING_BYTES", size, 1);
  setenv("TWINRUN_OUTPUT", output, 1);
  setenv("TWINRUN_SPEEDUPS", setting, 1);
  start_shim(arguments);
  CHECK(is_standby == has_incoming);
  CHECK((speedups == SPEEDUPS_ON) == (strcmp(setting, "on") == 0) && (speedups == SPEEDUPS_ALL) == (strcmp(setting, "all") == 0));
  CHECK((shared->mode == MODE_HELD) == (strcmp(output, "held") == 0));
  CHECK(shared->ring_bytes >= 4096 && __builtin_popcount(shared->ring_bytes) == 1);
  CHECK(shared->ring_bytes == RING_BYTES_DEFAULT || shared->ring_bytes == strtoull(size, nullptr, 10));
  return shared->ring_bytes != RING_BYTES_DEFAULT;
}
