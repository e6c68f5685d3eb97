/* What QEMU sends to its monitors: only a STOP is delayed, and it is dropped only with its RESUME or for a new client. */
#define _GNU_SOURCE
#include "driver.h"

#define EVENT(name) "{\"timestamp\": {\"seconds\": 1795485600, \"microseconds\": 123456}, \"event\": \"" name "\"}\r\n"

static struct monitor {
  int fds[2];
  struct iovec delayed;
} monitors[12];

static bool contains(struct iovec line, const char *text) {
  return memmem(line.iov_base, line.iov_len, text, strlen(text)) != nullptr;
}

static bool begins_with(struct iovec line, const char *text) {
  return memmem(line.iov_base, line.iov_len, text, strlen(text)) == line.iov_base;
}

static void send_line(struct monitor *monitor, struct iovec line) {
  send_as_qemu(monitor->fds[0], line);
  struct iovec received = receive_as_peer(monitor->fds[1]), *delayed = &monitor->delayed;
  if (received.iov_len == 0 && delayed->iov_len == 0) {
    CHECK(shared->quiet && contains(line, "\"STOP\"}\r\n"));
    *delayed = line;
  } else if (received.iov_len == 0) {
    CHECK(contains(line, "\"RESUME\"}\r\n"));
    delayed->iov_len = 0;
  } else if (delayed->iov_len == 0 || begins_with(line, "{\"timestamp\": {")) {
    CHECK(is_equal(received, line));
  } else {
    size_t before = begins_with(line, "{\"QMP\": ") ? 0 : delayed->iov_len;
    CHECK(received.iov_len > before && memcmp(received.iov_base, delayed->iov_base, before) == 0);
    CHECK(is_equal((struct iovec){ (char *)received.iov_base + before, received.iov_len - before }, line));
    delayed->iov_len = 0;
  }
}

bool fuzz(void) {
  static const char *const others[] = { EVENT("RESUME"), EVENT("RESET"), "{\"return\": {}}\r\n", "{\"QMP\": {}}\r\n" };
  start_shim((char *[]){ draw(2) ? "-incoming" : "-S", nullptr });
  uint32_t count = 1 + draw(COUNT(monitors));
  for (uint32_t index = 0; index < count; index++) {
    CHECK(socketpair(AF_UNIX, SOCK_STREAM, 0, monitors[index].fds) == 0);
  }
  for (int step = 0; step < 200; step++) {
    struct monitor *monitor = &monitors[draw(count)];
    /* QEMU does not stop a VM that is paused. */
    const char *line = monitor->delayed.iov_len == 0 && draw(4) ? EVENT("STOP") : PICK(others);
    shared->quiet = draw(8) != 0;
    send_line(monitor, mutate(line, strlen(line)));
  }
  return shared->quieted > 0;
}
