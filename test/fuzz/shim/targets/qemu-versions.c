/* QEMU's version and symbols: above the newest tested version, a shortcut without a self-test needs the override. */
#include "shortcuts.c"
#include "driver.h"

static struct version drawn;

struct version_info *qmp_query_version(void **error) {
  static struct version_info info = { &drawn };
  return &info;
}
QEMU_SYMBOL extern void absent_function(void);

bool fuzz(void) {
  start_shim((char *[]){ nullptr });
  drawn = (struct version){ TESTED_MAJOR - 1 + (int)draw(3), draw(4), draw(4) ? draw(20) : 50 + draw(50) };
  speedups = draw(3);
  bool is_tested = drawn.major * 10000 + drawn.minor * 100 + drawn.micro < TESTED_MAJOR * 10000 + TESTED_MINOR * 100 + 50;
  for (enum shortcut shortcut = 0; shortcut < SHORTCUTS; shortcut++) {
    bool lacks_symbol = draw(8) == 0;
    bool is_active =
      enable_shortcut(shortcut, lacks_symbol ? FIND_MISSING(fuzz, &absent_function, draw) : FIND_MISSING(fuzz, draw));
    enum cause expected = speedups == SPEEDUPS_OFF                                           ? CAUSE_TURNED_OFF
                          : lacks_symbol                                                     ? CAUSE_NO_SYMBOL
                          : is_tested || speedups == SPEEDUPS_ALL || shortcut <= PAGE_THREAD ? CAUSE_NONE
                                                                                             : CAUSE_UNTESTED_VERSION;
    CHECK(shared->shortcuts[shortcut].cause == expected && is_active == (expected == CAUSE_NONE));
    CHECK(expected != CAUSE_NO_SYMBOL || strcmp(shared->shortcuts[shortcut].subject, "absent_function") == 0);
  }
  return is_shortcut_active(SHORT_STOP);
}
