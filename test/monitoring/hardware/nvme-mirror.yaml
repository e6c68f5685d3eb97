# A mirror covers a failing disk until a partition outside it is used.
- step: an EFI partition and an unused one are outside the mirror
  sys:
    class/nvme/nvme0: { model: NVMe, serial: S1, transport: pcie }
    block/nvme0n1/nvme0n1p1: { size: 1048576, stat: 90 0 700 9 4 0 8 1 }
    block/nvme0n1/nvme0n1p2: { size: 900000000, holders/md0: "" }
    block/nvme0n1/nvme0n1p3: { size: 900000000, stat: 90 0 700 9 0 0 0 0 }
    block/md0/md: { array_state: clean, level: raid1, raid_disks: 2, degraded: 0, dev-nvme0n1p2/state: in_sync }
  smartctl: { nvme0: { smart_status: { passed: false }, nvme_smart_health_information_log: { critical_warning: 1 } } }
  faults: [RaidMemberFailing]
- step: a file system is mounted on the unused one
  sys: { block/nvme0n1/nvme0n1p3: { stat: 90 0 700 9 55 0 440 7 } }
  faults: [DiskFailing]
