# A SATA SSD has had all the writes that it is made for. NVMe disks get DiskWearing for the same.
- step: no life left
  sys: { block/sda/device: { vendor: ATA, model: SSD 480GB, wwid: naa.1 } }
  smartctl:
    sda:
      model_name: SSD 480GB
      serial_number: M1
      smart_status: { passed: true }
      ata_smart_attributes:
        table:
          - {
              id: 5,
              name: Reallocate_NAND_Blk_Cnt,
              value: 100,
              thresh: 10,
              when_failed: "",
              raw: { value: 0, string: "0" },
            }
          - {
              id: 202,
              name: Percent_Lifetime_Remain,
              value: 0,
              thresh: 1,
              when_failed: now,
              raw: { value: 100, string: "100" },
            }
  faults: [DiskWearing]
