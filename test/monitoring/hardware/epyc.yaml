# The driver of AMD's CPUs (k10temp) names no limit. They throttle at about 95 degrees.
- step: healthy
  sys: { class/hwmon/hwmon1: { name: k10temp, temp1_label: Tctl, temp1_input: 40400 } }
  faults: []
- step: its fan has stopped
  sys: { class/hwmon/hwmon1: { temp1_input: 113000 } }
  faults: [TemperatureHigh]
