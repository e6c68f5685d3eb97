# A member of a bond has had no carrier since before the agent was installed: the server has one path left.
- step: a bond's member has no carrier from the first look on
  sys:
    class/net/eno2: { statistics/rx_crc_errors: 0, carrier_changes: 2, carrier: 0, bonding_slave/mii_status: down }
    devices/virtual/net/bond0: { carrier: 1 }
  links: { class/net/eno2/master: devices/virtual/net/bond0 }
  faults: [PortDown]
