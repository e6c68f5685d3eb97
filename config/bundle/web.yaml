apiVersion: v1
kind: Namespace
metadata: { name: shop }
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: { name: clients, namespace: shop }
spec:
  config: '{ "cniVersion": "0.3.1", "type": "bridge", "bridge": "br1" }'
---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: { name: web, namespace: shop }
spec:
  runStrategy: Halted # protect starts it
  dataVolumeTemplates:
    - metadata: { name: web-system }
      spec:
        source:
          http: { url: "https://cloud.debian.org/images/cloud/trixie/latest/debian-13-generic-amd64.qcow2" }
        storage:
          accessModes: [ReadWriteOnce]
          volumeMode: Filesystem
          resources: { requests: { storage: 10Gi } }
  template:
    spec:
      domain:
        memory: { guest: 1Gi }
        devices:
          disks:
            - { name: system, disk: { bus: virtio } }
            - { name: settings, disk: { bus: virtio } }
          interfaces:
            - { name: clients, bridge: {} }
      networks:
        - { name: clients, multus: { networkName: clients } }
      volumes:
        - { name: system, dataVolume: { name: web-system } }
        - name: settings
          cloudInitNoCloud:
            userData: |
              #cloud-config
              ssh_authorized_keys: [YOUR_PUBLIC_KEY]
