# The commonest death of an NVMe disk: its controller stops answering, without any warning before.
- step: healthy
  sys: { class/nvme/nvme1: { model: NVMe 2TB, serial: S2, transport: pcie, state: live } }
  smartctl:
    {
      nvme1:
        {
          model_name: NVMe 2TB,
          serial_number: S2,
          smart_status: { passed: true },
          nvme_smart_health_information_log: { critical_warning: 0, percentage_used: 3, media_errors: 0 },
        },
    }
  faults: []
- step: the kernel has given the controller up, and smartctl cannot open it
  hours: 2
  sys: { class/nvme/nvme1: { state: dead } }
  smartctl: { nvme1: { smart_status: null, nvme_smart_health_information_log: null } }
  faults: [DiskOffline]
- step: it is back after a reset, still without health data
  sys: { class/nvme/nvme1: { state: live } }
  readings: 14
  faults: []
- step: it dies again
  sys: { class/nvme/nvme1: { state: dead } }
- step: the kernel removes it
  sys: { class/nvme/nvme1: null }
  readings: 14
  faults: [DiskOffline]
