/*
 * A client of native-guest.c, for benchmarks only. It sends bare Ethernet frames, so that it needs little CPU time.
 *
 *   native-client INTERFACE commit|read CONNECTIONS MILLISECONDS
 *
 * Each connection has one request in flight, and a reader pauses after each reply. Prints the elapsed time and then the latency of
 * each request, one per line in milliseconds.
 */
#include <arpa/inet.h>
#include <err.h>
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <net/if.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum { CONNECTIONS_MAX = 64, SAMPLES_MAX = 1 << 22, READER_PAUSE_US = 1000, TIMEOUT_SECONDS = 30 };

static struct sockaddr_ll guest = { .sll_family = AF_PACKET, .sll_halen = ETH_ALEN, .sll_addr = { 2, 0x77, 0, 0, 0, 0x50 } };
static double sent_at[CONNECTIONS_MAX], latencies[SAMPLES_MAX];

static double now_ms(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return (double)now.tv_sec * 1e3 + (double)now.tv_nsec / 1e6;
}

static void send_request(int fd, char kind, int connection) {
  uint8_t payload[ETH_ZLEN - ETH_HLEN] = { (uint8_t)kind, (uint8_t)connection };
  sent_at[connection] = now_ms();
  if (sendto(fd, payload, sizeof payload, 0, (struct sockaddr *)&guest, sizeof guest) < 0) {
    err(1, "cannot send a request");
  }
}

int main(int count, char **arguments) {
  if (count != 5 || atoi(arguments[3]) > CONNECTIONS_MAX) {
    errx(2, "usage: native-client INTERFACE commit|read CONNECTIONS MILLISECONDS");
  }
  guest.sll_protocol = htons(ETH_P_802_EX1);
  guest.sll_ifindex = (int)if_nametoindex(arguments[1]);
  int fd = socket(AF_PACKET, SOCK_DGRAM, guest.sll_protocol), in_flight = 0, replies = 0;
  setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &(struct timeval){ .tv_sec = TIMEOUT_SECONDS }, sizeof(struct timeval));
  char kind = arguments[2][0];
  double started_at = now_ms(), ends_at = started_at + atof(arguments[4]);
  while (in_flight < atoi(arguments[3])) {
    send_request(fd, kind, in_flight++);
  }
  while (in_flight > 0) {
    uint8_t payload[ETH_ZLEN];
    if (recv(fd, payload, sizeof payload, 0) < 2) {
      err(1, "no reply");
    }
    int connection = payload[1] % CONNECTIONS_MAX;
    double now = now_ms();
    latencies[replies++] = now - sent_at[connection];
    if (now >= ends_at || replies >= SAMPLES_MAX - CONNECTIONS_MAX) {
      in_flight--;
      continue;
    }
    if (kind == 'r') {
      usleep(READER_PAUSE_US);
    }
    send_request(fd, kind, connection);
  }
  printf("%.3f\n", now_ms() - started_at);
  for (int index = 0; index < replies; index++) {
    printf("%.3f\n", latencies[index]);
  }
  return 0;
}
