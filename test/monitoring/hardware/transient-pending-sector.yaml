# Some SATA SSDs show one pending sector for some minutes of their own housekeeping, every few days.
- step: healthy
  sys: { block/sda/device: { vendor: ATA, model: SSD 500GB, wwid: naa.1 } }
  smartctl:
    {
      sda:
        {
          model_name: SSD 500GB,
          serial_number: C1,
          smart_status: { passed: true },
          ata_smart_attributes: { table: [{ id: 197, name: Current_Pending_Sector, raw: { value: 0, string: "0" } }] },
        },
    }
- step: one pending sector
  hours: 1
  smartctl:
    {
      sda:
        {
          ata_smart_attributes: { table: [{ id: 197, name: Current_Pending_Sector, raw: { value: 1, string: "1" } }] },
        },
    }
- step: none an hour later, and none was remapped
  hours: 1
  smartctl:
    {
      sda:
        {
          ata_smart_attributes: { table: [{ id: 197, name: Current_Pending_Sector, raw: { value: 0, string: "0" } }] },
        },
    }
- step: 50 days later
  hours: 1200
  readings: 14
  faults: []
