# An NVMe disk passes the writes that its maker warrants. Many models then set bit 0x04; nothing else about them changes.
- step: new
  sys: { class/nvme/nvme0: { model: NVMe 512GB, serial: S1, transport: pcie } }
  smartctl:
    nvme0:
      model_name: NVMe 512GB
      serial_number: S1
      smart_status: { passed: true }
      nvme_smart_health_information_log:
        {
          critical_warning: 0,
          available_spare: 100,
          available_spare_threshold: 10,
          percentage_used: 99,
          media_errors: 0,
        }
  faults: []
- step: 100 % used, all spare blocks left, no error
  hours: 2
  smartctl:
    {
      nvme0:
        {
          smart_status: { passed: false },
          nvme_smart_health_information_log: { critical_warning: 4, percentage_used: 100 },
        },
    }
  faults: [DiskWearing]
- step: spare blocks run out
  hours: 2
  smartctl: { nvme0: { nvme_smart_health_information_log: { critical_warning: 5, available_spare: 4 } } }
  faults: [DiskFailing]
