# The agent is installed on a server that is too hot already.
- step: 97 of 100 degrees at the first look
  sys:
    {
      class/hwmon/hwmon1:
        { name: coretemp, temp1_label: Package id 0, temp1_input: 97000, temp1_max: 90000, temp1_crit: 100000 },
    }
  faults: [TemperatureHigh]
- step: 100 degrees for an hour
  sys: { class/hwmon/hwmon1: { temp1_input: 100000 } }
  readings: 120
  faults: [TemperatureHigh]
