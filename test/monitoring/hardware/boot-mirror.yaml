# The usual layout of small servers: /boot mirrored by md, the rest of each disk in LVM for the guests' volumes.
- step: healthy
  sys:
    block/sda/device: { vendor: ATA, model: SSD 2TB, wwid: naa.1 }
    block/sda:
      { size: 3907029168, sda1/size: 2097152, sda2/size: 3904929792, sda1/holders/md0: "", sda2/holders/dm-0: "" }
    block/md0/md:
      {
        array_state: clean,
        level: raid1,
        raid_disks: 2,
        degraded: 0,
        sync_action: idle,
        dev-sda1/state: in_sync,
        dev-sdb1/state: in_sync,
      }
  smartctl: { sda: { model_name: SSD 2TB, serial_number: A1, smart_status: { passed: true } } }
  faults: []
- step: the disk with the guests' volumes fails its own check
  hours: 2
  smartctl: { sda: { smart_status: { passed: false } } }
  faults: [DiskFailing]
