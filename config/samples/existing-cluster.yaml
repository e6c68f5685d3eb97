# A test VM and client pod for `make demo CLUSTER=existing`, on a cluster with KubeVirt and Multus.
# Copy this file, adapt the network, addresses and storage, and pass the copy as GUEST=FILE.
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
      image: docker.io/twinrun/twinrun:0.4.0 # for its Node.js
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
          volumes:
            - name: system
              containerDisk: { image: "quay.io/containerdisks/debian:12" }
            - name: settings
              cloudInitNoCloud:
                networkData: |
                  version: 2
                  ethernets:
                    lan:
                      match: { name: "en*" }
                      addresses: [10.77.0.60/24]
                userData: |
                  #cloud-config
                  write_files:
                    - path: /usr/local/bin/counter
                      permissions: "0755"
                      content: |
                        #!/usr/bin/env python3
                        # "N" in; N on the disk; "N COUNT LAST" out, of which COUNT and LAST live in memory only.
                        import os, socketserver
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
                        socketserver.ThreadingTCPServer.allow_reuse_address = True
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
