# Each part appears in the state that it had before the agent was installed.
- step: readings that only look bad
  sys:
    class/hwmon/hwmon0: { name: k10temp, temp1_label: Tctl, temp1_input: 97000, temp2_label: Tdie, temp2_input: 70000 }
    class/power_supply/AC0: { type: Mains, online: 0 }
    block/sda/device: { vendor: Other, model: Volume 1 }
  smartctl: { sda: { smart_status: { passed: true }, temperature: { current: 0 } } }
  faults: []
  unmeasuredDisks: 1
- step: faulty parts
  sys:
    block/sdb/device: { vendor: ATA, model: HDD, state: offline }
    class/hwmon/hwmon1: { name: nct6779, fan1_input: 0, fan1_min: 300, fan1_alarm: 1 }
    devices/system/edac/mc/mc0: { seconds_since_reset: 864000, ce_count: 5000, ue_count: 0 }
    class/net/eno1:
      { statistics/rx_crc_errors: 0, carrier_changes: 0, bonding_slave/mii_status: down, master/carrier: 1 }
    class/hwmon/hwmon2: { name: pmbus, in1_label: vin, in1_input: 0, temp1_input: 80000, temp1_max: 70000 }
  faults: [DiskOffline, FanFailed, MemoryErrorsLogged, PortDown, PowerSupplyLost, TemperatureHigh]
