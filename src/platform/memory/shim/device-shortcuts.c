/* Installs the shortcuts that change QEMU's descriptions of device state, once the machine has been created. */
#include "vmstate.h"

QEMU_SYMBOL extern void qemu_add_machine_init_done_notifier(void *notifier);

static const enum shortcut installed[] = { RING_ADDRESSES, RING_SIZES, PCI_QUEUES, UNCREATED_QUEUES, CHIPSET_BLOCK, PLAIN_ARRAYS };

static void inherit_cause(void) {
  for (size_t i = 0; i < sizeof installed / sizeof *installed; i++) {
    require_shortcut(installed[i], RING_ADDRESSES);
  }
}

static void on_machine_ready(void *notifier, void *unused) {
  (void)notifier, (void)unused;
  int fields_word = 0;
  void **recognized = nullptr;
  for (size_t layout = 0; recognized == nullptr && select_field_layout(layout); layout++) {
    recognized = patch_virtio_queues(&fields_word);
  }
  if (recognized == nullptr) {
    disable_shortcut(RING_ADDRESSES, CAUSE_NOT_RECOGNIZED, "VMStateField");
    inherit_cause();
  } else {
    patch_chipset(recognized, fields_word);
    find_plain_arrays(fields_word);
  }
  if (is_standby) {
    select_patches(0); /* The self-tests prove only saves, and a load that fails would cost the VM. */
  }
}

void init_device_shortcuts(void) {
  static struct {
    void (*notify)(void *, void *);
    void *links[2];
  } notifier = { .notify = on_machine_ready };
  const char *missing = FIND_MISSING(qemu_add_machine_init_done_notifier, qemu_put_buffer, &vmstate_info_bool);
  if (enable_shortcut(RING_ADDRESSES, missing ?: find_missing_sample_symbol())
      && (find_qemu_program() || disable_shortcut(RING_ADDRESSES, CAUSE_NOT_RECOGNIZED, "ELF segments"))) {
    qemu_add_machine_init_done_notifier(&notifier);
    return;
  }
  inherit_cause();
}
