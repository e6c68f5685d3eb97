/* What QEMU reads from sockets: a command either arrives or gets an error, and other data, such as a disk's, is never touched. */
#include <stdio.h>
#include <sys/un.h>
#include "driver.h"

enum channel { MONITOR, AGENT, DISK, CHANNELS };

static void name_as_agent(int fd) {
  char directory[] = "/dev/shm/twinrun-fuzz-XXXXXX";
  struct sockaddr_un address = { .sun_family = AF_UNIX };
  CHECK(mkdtemp(directory) != nullptr);
  snprintf(address.sun_path, sizeof address.sun_path, "%s/org.qemu.guest_agent.0", directory);
  CHECK(bind(fd, (struct sockaddr *)&address, sizeof address) == 0 && unlink(address.sun_path) == 0 && rmdir(directory) == 0);
}

/* Returns all that QEMU gets to see. A rejected command looks like an empty socket, so the loop peeks past the shim. */
static struct iovec read_all(int fd, size_t bytes_per_read) {
  static char text[4096], next;
  struct iovec buffer = draw_bytes(bytes_per_read), all = { text, 0 };
  for (ssize_t bytes; (bytes = receive_as_qemu(fd, buffer)) > 0 || recv(fd, &next, 1, MSG_PEEK | MSG_DONTWAIT) > 0;) {
    if (bytes > 0) {
      memcpy(text + all.iov_len, buffer.iov_base, (size_t)bytes);
      all.iov_len += (size_t)bytes;
    }
  }
  return all;
}

/* Returns whether the command was rejected. */
static bool send_command(enum channel channel, const int fds[2], struct iovec line) {
  CHECK(send(fds[1], line.iov_base, line.iov_len, 0) > 0);
  struct iovec seen = read_all(fds[0], channel == MONITOR ? 1 : 2 + draw(300)), response = receive_as_peer(fds[1]);
  if (response.iov_len > 0) {
    bool is_monitor_filtered = shared->may_run == MAY_RUN_NO || (is_standby && shared->may_run != MAY_RUN_YES);
    CHECK(channel == MONITOR ? is_monitor_filtered : channel == AGENT && shared->button_only);
    CHECK(seen.iov_len < line.iov_len && memcmp(response.iov_base, "{\"error\"", 8) == 0);
    CHECK(((char *)response.iov_base)[response.iov_len - 1] == '\n');
    return true;
  }
  CHECK(seen.iov_len == line.iov_len);
  for (size_t at = 0; at < line.iov_len; at++) {
    char sent = ((char *)line.iov_base)[at], received = ((char *)seen.iov_base)[at];
    CHECK(received == sent || (channel == MONITOR && sent == 'z' && received == 'Z'));
  }
  return false;
}

bool fuzz(void) {
  static const char *const commands[] = {
    "{\"execute\":\"cont\",\"id\":\"libvirt-12\"}\r\n",
    "{\"execute\":\"cont\",\"arguments\":{},\"id\":7}\n",
    "{\"execute\":\"system_reset\",\"id\":\"libvirt-13\"}\r\n",
    "{\"execute\":\"block_resize\",\"arguments\":{\"node-name\":\"disk\",\"size\":1048576},\"id\":\"libvirt-14\"}\r\n",
    "{\"execute\":\"guest-shutdown\",\"arguments\":{\"mode\":\"powerdown\"}}\n",
  };
  start_shim((char *[]){ draw(2) ? "-incoming" : "-S", nullptr });
  int fds[CHANNELS][2];
  for (int channel = 0; channel < CHANNELS; channel++) {
    CHECK(socketpair(AF_UNIX, SOCK_STREAM, 0, fds[channel]) == 0);
  }
  name_as_agent(fds[AGENT][0]);
  bool has_rejected = false;
  for (int step = 0; step < 50; step++) {
    enum channel channel = draw(CHANNELS);
    const char *command = PICK(commands);
    shared->may_run = draw(3);
    shared->button_only = draw(2);
    has_rejected |= send_command(channel, fds[channel], mutate(command, strlen(command)));
  }
  return has_rejected;
}
