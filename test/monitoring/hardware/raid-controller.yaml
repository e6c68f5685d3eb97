# The logical drive of a RAID controller. Many controllers answer "OK" for it whatever its disks do.
- step: logical drive
  sys: { block/sda/device: { vendor: HPE, model: LOGICAL VOLUME, wwid: naa.6 } }
  smartctl:
    {
      sda:
        {
          scsi_vendor: HPE,
          scsi_product: LOGICAL VOLUME,
          scsi_model_name: HPE LOGICAL VOLUME,
          smart_status: { passed: true },
          temperature: { current: 0, drive_trip: 0 },
        },
    }
  faults: []
  unmeasuredDisks: 1
