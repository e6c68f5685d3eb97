# After a link failure the kernel removes a disk within seconds, so no sample sees it offline.
- step: healthy
  sys: { block/sda/device: { vendor: ATA, wwid: naa.1 } }
  smartctl: { sda: { smart_status: { passed: true } } }
  faults: []
- step: it vanishes
  sys: { block/sda: null }
  faults: [DiskMissing]
- step: a day later
  hours: 24
  readings: 14
  faults: [DiskMissing]
- step: it returns under another name
  sys: { block/sdb/device: { vendor: ATA, wwid: naa.1 } }
  readings: 14
  faults: []
- step: it vanishes again
  sys: { block/sdb: null }
  faults: [DiskMissing]
- step: it is replaced
  sys: { block/sdb/device: { vendor: ATA, wwid: naa.2 } }
  readings: 14
  faults: []
