/* Decides which shortcuts may be used with this QEMU, and publishes the cause of each that is inactive. See shortcuts.h. */
#include <stdio.h>
#include <string.h>
#include "shortcuts.h"

/* docs/development/epoch.md lists what to check before raising this. */
enum { TESTED_MAJOR = 11, TESTED_MINOR = 1 };
enum { DEVELOPMENT_MICRO = 50 }; /* From this number on, a version leads to the next release. */

struct version_info {
  struct version {
    int64_t major, minor, micro;
  } *qemu;
};
QEMU_SYMBOL extern struct version_info *qmp_query_version(void **error);

enum speedups speedups;
static struct shortcut_report reports[SHORTCUTS];

const char *find_missing(const char *names, const void *const *symbols, size_t count) {
  for (size_t index = 0; index < count; index++, names += strcspn(names, ",")) {
    names += strspn(names, ", &");
    if (symbols[index] == nullptr) {
      return names;
    }
  }
  return nullptr;
}

static void publish(enum shortcut shortcut, enum cause cause, const char *subject) {
  struct shortcut_report report = { .cause = (uint8_t)cause };
  snprintf(report.subject, sizeof report.subject, "%.*s", (int)strcspn(subject, ","), subject);
  reports[shortcut] = report;
  if (shared != nullptr) {
    memcpy(shared->shortcuts[shortcut].subject, report.subject, sizeof report.subject);
    __atomic_store_n(&shared->shortcuts[shortcut].cause, report.cause, __ATOMIC_RELEASE);
  }
}

bool disable_shortcut(enum shortcut shortcut, enum cause cause, const char *subject) {
  publish(shortcut, cause, subject);
  return false;
}

static bool check_version(enum shortcut shortcut) {
  static const struct version *version;
  if (!qmp_query_version) {
    return disable_shortcut(shortcut, CAUSE_NO_SYMBOL, "qmp_query_version");
  }
  version = version ?: qmp_query_version(nullptr)->qemu;
  int64_t minor = version->minor + (version->micro >= DEVELOPMENT_MICRO);
  if (version->major < TESTED_MAJOR || (version->major == TESTED_MAJOR && minor <= TESTED_MINOR)) {
    return true;
  }
  char tested[16];
  snprintf(tested, sizeof tested, "%d.%d", TESTED_MAJOR, TESTED_MINOR);
  return disable_shortcut(shortcut, CAUSE_UNTESTED_VERSION, tested);
}

bool enable_shortcut(enum shortcut shortcut, const char *missing_symbol) {
  if (speedups == SPEEDUPS_OFF) {
    return disable_shortcut(shortcut, CAUSE_TURNED_OFF, "");
  }
  if (missing_symbol != nullptr) {
    return disable_shortcut(shortcut, CAUSE_NO_SYMBOL, missing_symbol);
  }
  if (shortcut >= SHORT_STOP && speedups != SPEEDUPS_ALL && !check_version(shortcut)) {
    return false;
  }
  publish(shortcut, CAUSE_NONE, "");
  return true;
}

bool require_shortcut(enum shortcut shortcut, enum shortcut needed) {
  return is_shortcut_active(needed) || disable_shortcut(shortcut, reports[needed].cause, reports[needed].subject);
}

bool is_shortcut_active(enum shortcut shortcut) {
  return reports[shortcut].cause == CAUSE_NONE;
}

enum cause read_cause(enum shortcut shortcut) {
  return reports[shortcut].cause;
}
