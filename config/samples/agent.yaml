# One host's agent (host-a here). On host-b: node, tls paths and nothing else differ.
node: host-a
runDirectory: /run/twinrun
assignments: /etc/twinrun/assignments.yaml
quorum:
  - { host: 192.0.2.3, port: 7400 }
tls:
  certPath: /etc/twinrun/pki/node-host-a.crt
  keyPath: /etc/twinrun/pki/node-host-a.key
  caPath: /etc/twinrun/pki/ca.crt
shim: /opt/twinrun/node_modules/twinrun/build/twinrun-shim.so
heartbeatPort: 7401
# Interfaces over which clients reach the guests; while one is down, guests go to the peer:
# uplinks: [eth1]
# Guests go to the peer when hardware predicts a failure; what is known of the hardware outlives a boot in the state directory:
# hardware: { policy: Move, ignore: [] }
# stateDirectory: /var/lib/twinrun
