# Twinrun is installed on a server whose disk has unreadable sectors already. Its own check passes, as it does on most damaged disks.
- step: 1,208 sectors cannot be read now, 3,904 were remapped
  sys: { block/sda/device: { vendor: ATA, model: HDD 4TB, wwid: naa.1 } }
  smartctl:
    sda:
      model_name: HDD 4TB
      serial_number: Z1
      smart_status: { passed: true }
      ata_smart_attributes:
        table:
          - {
              id: 5,
              name: Reallocated_Sector_Ct,
              value: 85,
              thresh: 10,
              when_failed: "",
              raw: { value: 3904, string: "3904" },
            }
          - {
              id: 187,
              name: Reported_Uncorrect,
              value: 1,
              thresh: 0,
              when_failed: "",
              raw: { value: 312, string: "312" },
            }
          - {
              id: 197,
              name: Current_Pending_Sector,
              value: 93,
              thresh: 0,
              when_failed: "",
              raw: { value: 1208, string: "1208" },
            }
          - {
              id: 198,
              name: Offline_Uncorrectable,
              value: 93,
              thresh: 0,
              when_failed: "",
              raw: { value: 1208, string: "1208" },
            }
  faults: [DiskFailing]
