# A healthy SATA SSD that keeps a rate of corrected reads in attribute 198. Its normalized value is above 100, the best that
# a count of errors can have.
# The two readings are of one disk of the model 2E256-TU2-510B00 in linuxhw/EnterpriseDrive (CC BY 4.0).
- step: first reading
  sys: { block/sda/device: { vendor: ATA, model: SSD 256GB, wwid: naa.1 } }
  smartctl:
    sda:
      model_name: SSD 256GB
      serial_number: P1
      smart_status: { passed: true }
      ata_smart_attributes:
        {
          table:
            [
              {
                id: 198,
                name: Offline_Uncorrectable,
                value: 120,
                worst: 120,
                thresh: 0,
                raw: { value: 0, string: "0" },
              },
            ],
        }
  faults: []
- step: second reading
  hours: 2
  smartctl:
    sda:
      ata_smart_attributes:
        table:
          [
            {
              id: 198,
              name: Offline_Uncorrectable,
              value: 105,
              worst: 105,
              thresh: 0,
              raw: { value: 51110110822400, string: "51110110822400" },
            },
          ]
  faults: []
