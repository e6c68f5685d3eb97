# A single-disk VM that survives the loss of either node. For omitted fields and their defaults, run `kubectl explain
# protectedvm.spec`.
apiVersion: twinrun.dev/v1alpha1
kind: ProtectedVM
metadata:
  name: web
  namespace: shop
spec:
  mode: FaultTolerant
  placement:
    nodes: [node-a, node-b] # the VM starts on the first node
  virtualMachineTemplate:
    spec:
      dataVolumeTemplates:
        - metadata: { name: web-system }
          spec:
            source: { http: { url: "https://images.example/debian-12.raw" } }
            storage: { resources: { requests: { storage: 10Gi } } }
      template:
        metadata:
          labels: { app: web }
        spec:
          domain:
            cpu: { cores: 2 }
            memory: { guest: 2Gi }
            devices:
              disks:
                - name: system
                  disk: { bus: virtio }
              interfaces:
                # A layer-2 network on both nodes, so that connections survive a failover.
                - name: lan
                  bridge: {}
                  macAddress: 02:00:00:00:00:01
          networks:
            - name: lan
              multus: { networkName: lan }
          volumes:
            - name: system
              dataVolume: { name: web-system }
  storage:
    first: { storageClassName: fast-a }
    second: { storageClassName: fast-b }
  checkpoint: { maxAddedLatencyMs: 50, maxIntervalMs: 1000, verifyEvery: 7d, durableCommits: true }
  failover: { reprotect: Automatic }
