/*
 * Turns `ioeventfd` off for the virtio devices that carry no disk or network traffic.
 *
 * With it QEMU has an eventfd for each queue, which every checkpoint unregisters, closes, creates, registers and signals,
 * and which every iteration of the main loop polls. virtio-serial alone has 64 queues. Without it the vCPU's thread serves
 * the rare notifications.
 *
 * The property is neither visible to the guest nor part of the device state, so the replicas of a VM may differ in it. Only
 * the default changes: a value on QEMU's command line wins.
 */
#include <stdbool.h>
#include "shim.h"

extern void object_register_sugar_prop(const char *type, const char *property, const char *value, bool optional) QEMU_SYMBOL;

void disable_idle_ioeventfds(void) {
  static const char *const types[] = { "virtio-serial-pci-base", "virtio-balloon-pci-base", "virtio-rng-pci-base" };
  for (size_t i = 0; object_register_sugar_prop && i < sizeof types / sizeof *types; i++) {
    object_register_sugar_prop(types[i], "ioeventfd", "off", true);
  }
}
