/*
 * Interface of the shim's fuzz targets. Each file in targets/ is a program that stands in for QEMU: it defines `fuzz`, and the
 * symbols of QEMU that it needs. It is linked with the shim, and may include one of its C files to reach static names.
 */
#ifndef TWINRUN_FUZZ_DRIVER_H
#define TWINRUN_FUZZ_DRIVER_H
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <unistd.h>
#include "shortcuts.h"

/* Runs one seed in a new process, so it need not free anything. Returns whether an input got past the parser's checks. */
bool fuzz(void);

/* Runs the shim's constructor. `arguments` ends with nullptr. */
void start_shim(char **arguments);

#define COUNT(array) (sizeof(array) / sizeof *(array))
#define PICK(array) (array)[draw(COUNT(array))]
#define CHECK(condition) ((condition) ? (void)0 : fail_check(__FILE__, __LINE__, #condition))
[[noreturn]] void fail_check(const char *file, int line, const char *condition);

/* Returns a number below `limit`. */
uint32_t draw(size_t limit);
/* Returns `usual`, except once in `odds` times: then a number near a power of two, or its negative. */
uint64_t draw_unusual(uint64_t usual, uint32_t odds);

/* These allocate exactly the length that they return, so that AddressSanitizer sees any access beyond it. */
struct iovec draw_bytes(size_t bytes);
struct iovec copy_bytes(const void *data, size_t bytes);
/* Returns a copy that is never empty. Half of the copies have bytes changed, repeated or removed. */
struct iovec mutate(const void *data, size_t bytes);
char *mutate_text(const char *text);

/* Divides `whole` at random. An empty part has no address. */
enum { PARTS = 4 };
void split_bytes(struct iovec whole, struct iovec parts[PARTS]);

/* These use the calls that QEMU uses, and so pass through the shim. */
void send_as_qemu(int fd, struct iovec data);
ssize_t receive_as_qemu(int fd, struct iovec buffer);
/* Reads what has arrived, without the shim. Returns an empty buffer if nothing has. */
struct iovec receive_as_peer(int fd);
bool is_equal(struct iovec one, struct iovec other);

#endif
