# The VMs of host-a. On host-b, set peerNode to host-a, and swap localHost and peerHost.
guests:
  - guest: web
    peerNode: host-b
    firstPrimary: host-a
    port: 7500
    links:
      - { name: direct, localHost: 192.0.2.1, peerHost: 192.0.2.2 }
    disks:
      - { id: disk0, path: /var/lib/twinrun/web.raw }
    qemu:
      binary: /usr/bin/qemu-system-x86_64
      args:
        - -nodefaults
        - -machine
        - q35,memory-backend=ram
        - -accel
        - kvm
        - -cpu
        - host
        - -smp
        - "2"
        - -m
        - 2G
        - -object
        - memory-backend-memfd,id=ram,size=2G,share=on
        - -blockdev
        - driver=raw,node-name=disk0,file.driver=file,file.filename=/var/lib/twinrun/web.raw
        - -device
        - virtio-blk-pci,drive=disk0,werror=stop,rerror=stop
        - -netdev
        - tap,id=net0,ifname=tap0,script=no,downscript=no,vhost=off
        - -device
        - virtio-net-pci,netdev=net0,mac=52:54:00:00:00:01,romfile=
    checkpoint: { maxAddedLatencyMs: 50, maxIntervalMs: 1000, durableCommits: true }
