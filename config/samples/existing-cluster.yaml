# A test VM and client pod for `make demo CLUSTER=existing` and `make e2e CLUSTER=existing`, on a cluster with KubeVirt and Multus.
# Copy this file, adapt the network, addresses and storage, and pass the copy as GUEST=FILE.
# Anyone on its network can hang the VM or power it off.
apiVersion: v1
kind: Namespace
metadata:
  name: twinrun-demo
---
# A layer-2 network for the VM and the client. This example needs a bridge br1 on every node.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: lan
  namespace: twinrun-demo
spec:
  # Without ipam: the VM sets its own address.
  config: '{ "cniVersion": "0.3.1", "type": "bridge", "bridge": "br1" }'
---
# The same network for the client, which requests its address.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: lan-pods
  namespace: twinrun-demo
spec:
  config: '{ "cniVersion": "0.3.1", "type": "bridge", "bridge": "br1", "ipam": { "type": "static" } }'
---
apiVersion: v1
kind: Pod
metadata:
  name: client
  namespace: twinrun-demo
  annotations:
    k8s.v1.cni.cncf.io/networks: '[{ "name": "lan-pods", "ips": ["10.77.0.1/24"] }]'
spec:
  terminationGracePeriodSeconds: 0
  containers:
    - name: client
      image: docker.io/twinrun/twinrun:0.6.0 # for its Node.js
      command: [node, --eval, "setInterval(() => {}, 1000)"]
      securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
---
apiVersion: twinrun.dev/v1alpha1
kind: ProtectedVM
metadata:
  name: counter
  namespace: twinrun-demo
spec:
  mode: FaultTolerant
  placement:
    nodeSelector: { kubernetes.io/os: linux } # any two nodes that fit
  virtualMachineTemplate:
    spec:
      # With CDI, uncomment this and replace the containerDisk by `dataVolume: { name: counter-system }`. That enables the cases
      # for resizing, snapshots, export and import.
      # dataVolumeTemplates:
      #   - metadata: { name: counter-system }
      #     spec:
      #       source: { registry: { url: "docker://quay.io/containerdisks/debian:12" } }
      #       storage: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 4Gi } } }
      template:
        spec:
          terminationGracePeriodSeconds: 0
          networks:
            - name: lan
              multus: { networkName: lan }
          domain:
            memory: { guest: 1Gi }
            devices:
              disks:
                - name: system
                  disk: { bus: virtio }
                - name: settings
                  disk: { bus: virtio }
              interfaces:
                - name: lan
                  bridge: {}
                  macAddress: "02:77:00:00:00:3c"
          volumes:
            - name: system
              containerDisk: { image: "quay.io/containerdisks/debian:12" }
            - name: settings
              cloudInitNoCloud:
                networkData: |
                  version: 2
                  ethernets:
                    lan:
                      match: { macaddress: "02:77:00:00:00:3c" }
                      addresses: [10.77.0.60/24]
                userData: |
                  #cloud-config
                  write_files:
                    - path: /usr/local/bin/counter
                      permissions: "0755"
                      content: |
                        #!/usr/bin/env python3
                        # "N" in; N on the disk; "N COUNT LAST" out, of which COUNT and LAST live in memory only.
                        import os, socketserver, subprocess, threading
                        class Conversation(socketserver.StreamRequestHandler):
                            def handle(self):
                                count, last = 0, "-"
                                with open("/var/lib/counter", "ab") as disk:
                                    for line in self.rfile:
                                        number = line.decode().strip()
                                        disk.write(line)
                                        disk.flush()
                                        os.fsync(disk.fileno())
                                        count += 1
                                        self.wfile.write(f"{number} {count} {last}\n".encode())
                                        last = number
                        # The control service that test/acceptance/guest.ts describes.
                        scripts = {
                            "boot": "cat /proc/sys/kernel/random/boot_id",
                            "store": 'echo "$1" >/var/lib/token && sync && echo done',
                            "load": "cat /var/lib/token",
                            "size": "n=$(blockdev --getsz /dev/vda); dd if=/dev/vda of=/dev/null skip=$((n - 1)) && echo $((n * 512))",
                            "devices": "echo $(ls /sys/block | grep ^vd) $(ls /sys/class/net | grep ^e) $(nproc)",
                            "agent": "systemctl is-active --quiet qemu-guest-agent && echo yes || echo no",
                            "touch": "touch /var/lib/touched && echo done",
                            "lockup": "echo 0 >/proc/sys/kernel/panic; echo c >/proc/sysrq-trigger",
                            "poweroff": "poweroff",
                        }
                        class Control(socketserver.StreamRequestHandler):
                            def handle(self):
                                name, *words = self.rfile.readline().decode().split()
                                subprocess.run(["sh", "-c", scripts[name], "sh", *words], stdout=self.connection)
                        socketserver.ThreadingTCPServer.allow_reuse_address = True
                        threading.Thread(target=socketserver.ThreadingTCPServer(("", 7400), Control).serve_forever).start()
                        socketserver.ThreadingTCPServer(("", 7000), Conversation).serve_forever()
                    - path: /etc/systemd/system/counter.service
                      content: |
                        [Service]
                        ExecStart=/usr/local/bin/counter
                        Restart=always
                        [Install]
                        WantedBy=multi-user.target
                  runcmd:
                    - [systemctl, enable, --now, counter.service]
