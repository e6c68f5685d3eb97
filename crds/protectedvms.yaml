# Generated from src/api by make generate: change it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: protectedvms.twinrun.dev
spec:
  group: twinrun.dev
  scope: Namespaced
  names:
    kind: ProtectedVM
    listKind: ProtectedVMList
    plural: protectedvms
    singular: protectedvm
    shortNames:
      - pvm
    categories:
      - all
      - twinrun
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - name: Mode
          type: string
          description: Level of availability.
          jsonPath: .spec.mode
        - name: Ready
          type: string
          description: Whether the VM would survive the loss of either replica.
          jsonPath: .status.conditions[?(@.type=="Ready")].status
        - name: Reason
          type: string
          description: Why the VM is ready or not.
          jsonPath: .status.conditions[?(@.type=="Ready")].reason
        - name: Primary
          type: string
          description: Node that runs the VM.
          jsonPath: .status.primary.node
        - name: Standby
          type: string
          description: Node that can take over.
          jsonPath: .status.standby.node
        - name: Age
          type: date
          description: Time since the object was created.
          jsonPath: .metadata.creationTimestamp
        - name: In-Sync
          type: string
          description: Whether the standby has every acknowledged checkpoint.
          jsonPath: .status.conditions[?(@.type=="InSync")].status
          priority: 1
        - name: Term
          type: integer
          description: How often the VM has changed its owner.
          jsonPath: .status.term
          priority: 1
        - name: Latency-P99
          type: number
          description: Added latency in milliseconds.
          jsonPath: .status.checkpoint.addedLatency.p99Ms
          priority: 1
        - name: Last-Failover
          type: date
          description: Time since the last failover.
          jsonPath: .status.lastFailover.at
          priority: 1
        - name: Recovery-Point
          type: date
          description: Time since the newest recovery point that the vault has reported.
          jsonPath: .status.disasterRecovery.newestPoint
          priority: 1
        - name: Objective-Met
          type: string
          description: Whether the VM's services answer their probes in time.
          jsonPath: .status.conditions[?(@.type=="ObjectiveMet")].status
          priority: 1
        - name: Running
          type: string
          description: Whether the VM runs, is down or was stopped.
          jsonPath: .status.conditions[?(@.type=="Running")].reason
      schema:
        openAPIV3Schema:
          type: object
          description: A virtual machine that keeps running, or boots elsewhere, when the server under it dies.
          required:
            - spec
          properties:
            apiVersion:
              type: string
            kind:
              type: string
            metadata:
              type: object
            spec:
              type: object
              properties:
                mode:
                  type: string
                  enum:
                    - FaultTolerant
                    - HighAvailability
                  description: "The level of availability; it may change while the VM runs. FaultTolerant: clients of
                    the VM do not notice the loss of a host. HighAvailability: after the loss of a
                    host the VM boots on the other node, with every acknowledged write; planned
                    maintenance moves it live."
                virtualMachineTemplate:
                  description: A VM that exists only under protection, described like a VirtualMachine. An edit takes
                    effect at the next restart. Its claims cannot change after the first start. Use
                    hardware to resize it.
                  type: object
                  properties:
                    spec:
                      type: object
                      properties:
                        instancetype:
                          description: A KubeVirt instance type, which sets CPUs and memory. It is read again only when the
                            template changes.
                          type: object
                          properties:
                            name:
                              type: string
                              minLength: 1
                              maxLength: 253
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              description: The name of the instance type.
                            kind:
                              description: "VirtualMachineInstancetype for one in the VM's namespace. Default:
                                VirtualMachineClusterInstancetype."
                              type: string
                              minLength: 1
                              maxLength: 63
                          required:
                            - name
                        preference:
                          description: A KubeVirt preference, which sets defaults for devices and firmware. It is read again
                            only when the template changes.
                          type: object
                          properties:
                            name:
                              type: string
                              minLength: 1
                              maxLength: 253
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              description: The name of the preference.
                            kind:
                              description: "VirtualMachinePreference for one in the VM's namespace. Default:
                                VirtualMachineClusterPreference."
                              type: string
                              minLength: 1
                              maxLength: 63
                          required:
                            - name
                        dataVolumeTemplates:
                          default: []
                          description: Volumes to create for the VM. They are populated on the first replica; the other
                            receives a copy.
                          maxItems: 64
                          type: array
                          items:
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                          x-kubernetes-list-type: atomic
                        template:
                          type: object
                          properties:
                            metadata:
                              description: Labels and annotations of both VirtualMachineInstances.
                              type: object
                              properties:
                                labels:
                                  description: The labels of the VMI.
                                  type: object
                                  additionalProperties:
                                    type: string
                                    maxLength: 63
                                  maxProperties: 64
                                annotations:
                                  description: The annotations of the VMI.
                                  type: object
                                  additionalProperties:
                                    type: string
                                    maxLength: 65536
                                  maxProperties: 64
                              x-kubernetes-preserve-unknown-fields: true
                            spec:
                              type: object
                              properties:
                                domain:
                                  type: object
                                  properties:
                                    devices:
                                      description: The VM's devices, as in KubeVirt.
                                      type: object
                                      properties:
                                        filesystems:
                                          description: Not supported; must be empty.
                                          maxItems: 64
                                          type: array
                                          items:
                                            type: object
                                            x-kubernetes-preserve-unknown-fields: true
                                          x-kubernetes-list-type: atomic
                                        gpus:
                                          description: Not supported; must be empty.
                                          maxItems: 64
                                          type: array
                                          items:
                                            type: object
                                            x-kubernetes-preserve-unknown-fields: true
                                          x-kubernetes-list-type: atomic
                                        hostDevices:
                                          description: Not supported; must be empty.
                                          maxItems: 64
                                          type: array
                                          items:
                                            type: object
                                            x-kubernetes-preserve-unknown-fields: true
                                          x-kubernetes-list-type: atomic
                                      x-kubernetes-preserve-unknown-fields: true
                                      x-kubernetes-validations:
                                        - rule: "!has(self.filesystems) || size(self.filesystems) == 0"
                                          message: "must be empty: virtiofs writes into guest memory where QEMU does not see it"
                                          fieldPath: .filesystems
                                        - rule: "!has(self.gpus) || size(self.gpus) == 0"
                                          message: "must be empty: a passed-through device cannot follow to another host"
                                          fieldPath: .gpus
                                        - rule: "!has(self.hostDevices) || size(self.hostDevices) == 0"
                                          message: "must be empty: a passed-through device cannot follow to another host"
                                          fieldPath: .hostDevices
                                  x-kubernetes-preserve-unknown-fields: true
                                  description: CPUs, memory and devices.
                                livenessProbe:
                                  description: A probe as in KubeVirt. A VM that fails it is reset.
                                  type: object
                                  x-kubernetes-preserve-unknown-fields: true
                              required:
                                - domain
                              x-kubernetes-preserve-unknown-fields: true
                              description: The spec of a VirtualMachineInstance.
                          required:
                            - spec
                          description: The VirtualMachineInstance template. One VMI is created for each replica.
                      required:
                        - template
                      description: The part of a VirtualMachine's spec that Twinrun uses.
                  required:
                    - spec
                virtualMachineRef:
                  type: object
                  properties:
                    name:
                      type: string
                      minLength: 1
                      maxLength: 253
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: The name of the VirtualMachine, in the namespace of the ProtectedVM.
                  required:
                    - name
                  x-kubernetes-validations:
                    - rule: self == oldSelf
                      message: "cannot change: create a ProtectedVM for the other VirtualMachine"
                  description: An existing VirtualMachine to protect.
                recoverFrom:
                  type: object
                  properties:
                    guest:
                      type: string
                      minLength: 1
                      maxLength: 253
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?(\/[a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$
                      description: "The VM as the vault knows it: NAMESPACE/NAME of its ProtectedVM."
                    uid:
                      description: The uid by which the vault knows the VM; required if the vault has several of that
                        name.
                      type: string
                      minLength: 1
                      maxLength: 253
                    at:
                      default: Latest
                      description: "Which recovery point: Latest, a time (the last point before it), or the number of a
                        point. Latest skips points whose test has failed."
                      type: string
                      minLength: 1
                      maxLength: 64
                      pattern: ^(Latest|[1-9]\d{0,8}|\d{4}-\d\d-\d\dT\d\d:\d\d(:\d\d([.]\d{1,9})?)?(Z|[-+]\d\d:\d\d))$
                    use:
                      type: string
                      enum:
                        - Test
                        - Takeover
                      description: "`Test`: the VM boots in an isolated network, is not protected, and is deleted with the
                        ProtectedVM. `Takeover`: the VM runs here from now on and is protected; it
                        is paused at the source site when that site comes back."
                    source:
                      description: "The state of the source site, for `Takeover`. Lost (default): writes after the
                        recovery point are lost. Running: the disks are restored while the VM runs
                        there; then it is paused, and its remaining changes are copied."
                      type: string
                      enum:
                        - Lost
                        - Running
                    reason:
                      description: The reason for the recovery. The vault records it for `Takeover`. Changing it repeats a
                        test.
                      type: string
                      minLength: 1
                      maxLength: 1024
                  required:
                    - guest
                    - use
                  x-kubernetes-validations:
                    - rule: self.use != 'Takeover' || has(self.reason)
                      message: must say why the VM is to run here
                      fieldPath: .reason
                    - rule: oldSelf.use != 'Takeover' || self == oldSelf || (!has(oldSelf.uid) && self.use == oldSelf.use
                        && self.guest == oldSelf.guest && self.at == oldSelf.at && has(self.reason)
                        && self.reason == oldSelf.reason && has(self.source) == has(oldSelf.source)
                        && (!has(self.source) || self.source == oldSelf.source))
                      message: "cannot change after Takeover was requested: delete the ProtectedVM and create another"
                  description: A recovery point of the vault of this site, from which the VM is created.
                runState:
                  type: string
                  enum:
                    - Running
                    - Stopped
                    - Paused
                  description: "The desired power state; absent means Running. Stopped: the guest OS is shut down, and
                    powered off after the VM's terminationGracePeriodSeconds. Paused: the VM keeps
                    its memory and its protection, but does not execute. Even with Running, a VM
                    stays off if it was stopped through its VirtualMachine, or has shut down and its
                    runStrategy does not restart it."
                runStrategy:
                  type: string
                  enum:
                    - Always
                    - RerunOnFailure
                    - Manual
                    - Once
                  description: "What follows when the VM powers itself off. Always: it starts again. RerunOnFailure:
                    it starts again after a panic or a power-off by a watchdog device. Manual, Once:
                    it stays off. Default: the runStrategy that the VirtualMachine had before it was
                    protected, and Manual for a template."
                hardware:
                  type: object
                  properties:
                    cpus:
                      description: The number of virtual CPUs.
                      type: integer
                      minimum: 1
                      maximum: 256
                    memory:
                      description: The VM's memory.
                      type: string
                      minLength: 1
                      maxLength: 16
                      x-kubernetes-validations:
                        - rule: self.matches('^[0-9]{1,8}([.][0-9]+)?[MGT](i|iB)?$') && quantity(self.replace('B',
                            '')).asApproximateFloat() >= 1e6
                          message: must be a size such as 512Mi, 2Gi (binary) or 2G (decimal)
                        - rule: self == oldSelf.orValue('') || !self.matches('^[0-9]{1,8}([.][0-9]+)?[MGT](i|iB)?$') ||
                            quantity(self.replace('B', '')).asApproximateFloat() <= 70368744177664.0
                          optionalOldSelf: true
                          message: must be at most 64Ti
                    instancetype:
                      description: Another instance type of the same kind, for a VM that has one.
                      type: string
                      minLength: 1
                      maxLength: 253
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    disks:
                      description: Disks to grow, add or detach.
                      maxItems: 64
                      type: array
                      items:
                        type: object
                        properties:
                          name:
                            type: string
                            minLength: 1
                            maxLength: 63
                            pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                            description: The name of the disk in the VM's spec. A new name adds a disk, which is empty without
                              claimName.
                          claimName:
                            description: An existing PersistentVolumeClaim in the VM's namespace with the new disk's data, of
                              which the other replica gets a copy.
                            type: string
                            minLength: 1
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          cdrom:
                            description: "Attaches claimName as a CD, which the VM cannot write to. Default: false."
                            type: boolean
                          size:
                            description: The minimum size, as the guest OS sees it. A smaller disk grows without a restart.
                            type: string
                            minLength: 1
                            maxLength: 16
                            x-kubernetes-validations:
                              - rule: self.matches('^[0-9]{1,8}([.][0-9]+)?[MGT](i|iB)?$') && quantity(self.replace('B',
                                  '')).asApproximateFloat() >= 1e6
                                message: must be a size such as 512Mi, 2Gi (binary) or 2G (decimal)
                              - rule: self == oldSelf.orValue('') || !self.matches('^[0-9]{1,8}([.][0-9]+)?[MGT](i|iB)?$') ||
                                  quantity(self.replace('B', '')).asApproximateFloat() <=
                                  70368744177664.0
                                optionalOldSelf: true
                                message: must be at most 64Ti
                          state:
                            description: "Absent detaches the disk, and leaves its volumes. Default: Present."
                            type: string
                            enum:
                              - Present
                              - Absent
                        required:
                          - name
                      x-kubernetes-list-type: map
                      x-kubernetes-list-map-keys:
                        - name
                    interfaces:
                      description: Network interfaces to add, move or remove.
                      maxItems: 32
                      type: array
                      items:
                        type: object
                        properties:
                          name:
                            type: string
                            minLength: 1
                            maxLength: 63
                            pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                            description: The name of the interface in the VM's spec. A new name adds an interface.
                          network:
                            description: The NetworkAttachmentDefinition, or pod for the pod network.
                            type: string
                            minLength: 1
                            maxLength: 317
                            pattern: ^([a-z0-9][-a-z0-9]*[/])?[a-z0-9][-a-z0-9.]*$
                          state:
                            description: "Absent removes the interface. Default: Present."
                            type: string
                            enum:
                              - Present
                              - Absent
                        required:
                          - name
                      x-kubernetes-list-type: map
                      x-kubernetes-list-map-keys:
                        - name
                    cdDrive:
                      description: The drive whose CD changes while the VM runs. Adding or removing the drive itself needs
                        a restart.
                      type: object
                      properties:
                        claimName:
                          description: "A PersistentVolumeClaim in the VM's namespace with the ISO to insert. Default: the
                            drive is empty."
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        state:
                          description: "Absent removes the drive. Default: Present."
                          type: string
                          enum:
                            - Present
                            - Absent
                      x-kubernetes-map-type: atomic
                    restartAt:
                      description: "When to restart the VM for the pending changes. Each value allows one restart, within
                        an hour of that time. Default: the changes wait until the VM is stopped or
                        restarted."
                      type: string
                      format: date-time
                      pattern: ^[-0-9]{10}[Tt][:0-9]{8}([.,][0-9]+)?([Zz]|[-+]([01][0-9]|2[0-3]):[0-5][0-9])$
                  x-kubernetes-validations:
                    - rule: "!has(self.instancetype) || (!has(self.cpus) && !has(self.memory))"
                      message: must not have cpus or memory together with instancetype, which sets both
                  description: Overrides of the hardware in the template or VirtualMachine. Disks grow and CDs change
                    online. Other changes need one restart, and are rolled back if the VM does not
                    start with them.
                placement:
                  type: object
                  properties:
                    nodes:
                      minItems: 2
                      maxItems: 2
                      type: array
                      items:
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      x-kubernetes-list-type: atomic
                      x-kubernetes-validations:
                        - rule: size(self) != 2 || self[0] != self[1]
                          message: must name two different nodes
                      description: The names of the two nodes. The VM starts on the first.
                    nodeSelector:
                      type: object
                      additionalProperties:
                        type: string
                        maxLength: 63
                      maxProperties: 32
                      x-kubernetes-validations:
                        - rule: size(self) > 0
                          message: must hold at least one label
                      description: Labels that both nodes must have. A lost node is replaced by another node with these
                        labels.
                    splitSitePairRef:
                      type: object
                      properties:
                        name:
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          description: The name of the SplitSitePair.
                      required:
                        - name
                      description: "A SplitSitePair: each of its two sites gets one replica of the VM. A lost replica is
                        replaced in the same site."
                    apartFrom:
                      type: object
                      additionalProperties:
                        type: string
                        maxLength: 63
                      maxProperties: 32
                      x-kubernetes-validations:
                        - rule: size(self) > 0
                          message: must hold at least one label
                      description: Labels of other ProtectedVMs of the namespace. This VM shares no node with a VM that
                        has all of these labels, no matter which of the two is created first. For
                        VMs that must not be lost together.
                    preferredNode:
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: "The node that the VM returns to, with a switchover, once it is protected and that node
                        is healthy. After a user has moved the VM away, it stays until it has run on
                        that node again. Default: the VM stays where it is."
                  x-kubernetes-validations:
                    - rule: "[has(self.nodes), has(self.nodeSelector), has(self.splitSitePairRef)].filter(given,
                        given).size() == 1"
                      message: must hold exactly one of nodes, nodeSelector and splitSitePairRef
                    - rule: "!has(self.preferredNode) || !has(self.nodes) || self.preferredNode in self.nodes"
                      message: must be one of the two nodes in placement.nodes
                      fieldPath: .preferredNode
                  description: The nodes that may host the VM's two replicas.
                storage:
                  default:
                    first:
                      accessModes:
                        - ReadWriteOnce
                      sizePolicy: Capacity
                    second:
                      accessModes:
                        - ReadWriteOnce
                      sizePolicy: Capacity
                  type: object
                  properties:
                    first:
                      description: Volumes of the replica on which the VM is started.
                      default:
                        accessModes:
                          - ReadWriteOnce
                        sizePolicy: Capacity
                      type: object
                      properties:
                        storageClassName:
                          description: "The storage class of volumes that are created for this replica. Default: the class in
                            the template, else that of the cluster."
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        accessModes:
                          default:
                            - ReadWriteOnce
                          description: The access modes of volumes that are created for this replica. Each replica has its own
                            volumes, so ReadWriteOnce is enough.
                          minItems: 1
                          maxItems: 3
                          type: array
                          items:
                            type: string
                            enum:
                              - ReadWriteOnce
                              - ReadWriteOncePod
                              - ReadWriteMany
                          x-kubernetes-list-type: set
                        sizePolicy:
                          default: Capacity
                          description: "The size of a volume that receives a copy. Capacity: the actual size of the original
                            volume, which may be more than was requested. Request: the size that was
                            requested for the original volume."
                          type: string
                          enum:
                            - Capacity
                            - Request
                    second:
                      description: Volumes of the other replica.
                      default:
                        accessModes:
                          - ReadWriteOnce
                        sizePolicy: Capacity
                      type: object
                      properties:
                        storageClassName:
                          description: "The storage class of volumes that are created for this replica. Default: the class in
                            the template, else that of the cluster."
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        accessModes:
                          default:
                            - ReadWriteOnce
                          description: The access modes of volumes that are created for this replica. Each replica has its own
                            volumes, so ReadWriteOnce is enough.
                          minItems: 1
                          maxItems: 3
                          type: array
                          items:
                            type: string
                            enum:
                              - ReadWriteOnce
                              - ReadWriteOncePod
                              - ReadWriteMany
                          x-kubernetes-list-type: set
                        sizePolicy:
                          default: Capacity
                          description: "The size of a volume that receives a copy. Capacity: the actual size of the original
                            volume, which may be more than was requested. Request: the size that was
                            requested for the original volume."
                          type: string
                          enum:
                            - Capacity
                            - Request
                  description: How volumes of the two replicas are created. An edit of its storage class moves a
                    replica.
                checkpoint:
                  default:
                    maxAddedLatencyMs: 50
                    maxIntervalMs: 1000
                  type: object
                  properties:
                    maxAddedLatencyMs:
                      default: 50
                      description: The maximum latency that protection may add to the VM's responses, in milliseconds. To
                        stay within it, the VM is throttled; if that is not enough, the condition
                        LatencyWithinBound is False.
                      type: integer
                      minimum: 1
                      maximum: 60000
                    minIntervalMs:
                      description: "The shortest time between two checkpoints, in milliseconds. Default: none, but a busy
                        VM runs for a few times the length of its pause."
                      type: integer
                      minimum: 1
                      maximum: 60000
                    maxIntervalMs:
                      default: 1000
                      description: "The longest time between two checkpoints, in milliseconds: an idle VM has a checkpoint
                        this often."
                      type: integer
                      minimum: 1
                      maximum: 60000
                    resyncMiBPerSecond:
                      description: "The bandwidth limit for resyncing a standby, in MiB per second. Default: no limit.
                        While the VM writes to its disks, the resync runs at most half of the time."
                      type: integer
                      minimum: 1
                      maximum: 100000
                    maxSlowdownPercent:
                      description: "The maximum throttling of a VM that dirties memory faster than it can be replicated,
                        in percent of its run time. If that is not enough, the VM continues
                        unprotected, and the reason of the condition InSync is NotConverging.
                        Default: no limit while the VM is protected, and 95 during a resync."
                      type: integer
                      minimum: 0
                      maximum: 95
                    verifyEvery:
                      description: "How often the standby's memory and disks are verified against the running primary,
                        such as 24h, 7d or 2w. Memory that differs is copied again. Disks that
                        differ are both kept until you choose one. Default: 7d."
                      type: string
                      minLength: 1
                      maxLength: 16
                      pattern: ^([1-9][0-9]?w|([1-9][0-9]*[mhd])+)$
                    verifyOnSchedule:
                      description: "If false, the standby is verified only on request (kubectl twinrun verify), or if it
                        may be stale. Default: true."
                      type: boolean
                    durableCommits:
                      description: "If true, clients see nothing until the standby has received all earlier disk writes
                        and has made the flushed ones durable. Writes then do not wait for the
                        standby, and after a blackout either host boots the VM. A change briefly
                        interrupts the protection. Default: true."
                      type: boolean
                  x-kubernetes-validations:
                    - rule: "(has(self.minIntervalMs) ? self.minIntervalMs : 5) <= self.maxIntervalMs"
                      message: must not be greater than maxIntervalMs
                      fieldPath: .minIntervalMs
                  description: The frequency and limits of checkpoints, which send the VM's state to the standby.
                failover:
                  default:
                    reprotect: Automatic
                    isolateAfterFaults: 3
                  type: object
                  properties:
                    detectionTimeoutMs:
                      type: integer
                      minimum: 50
                      maximum: 60000
                      description: "How long all links must be silent before the other replica is considered failed, in
                        milliseconds. Default: 500 in FaultTolerant, 2000 in HighAvailability. Any
                        value turns off the host probes, which detect a failed host earlier."
                    reprotect:
                      default: Automatic
                      description: "What happens after the loss of a replica. Automatic: a new replica is created as soon
                        as the placement has a node for it. Manual: the VM runs unprotected until
                        this field is Automatic."
                      type: string
                      enum:
                        - Automatic
                        - Manual
                    isolateAfterFaults:
                      default: 3
                      description: "The number of faults within an hour at which a component is isolated: it is not used
                        for a new replica of the VM until a user clears it (kubectl twinrun faults
                        clear)."
                      type: integer
                      minimum: 2
                      maximum: 16
                    group:
                      description: The name of a group. All VMs of a group in the namespace have their replicas on the
                        same two nodes, and run on the same node. When one VM fails over or switches
                        over, the others follow it live. After the loss of its node the group
                        resumes from mutually consistent states.
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                  description: Failure detection and recovery settings.
                start:
                  default:
                    order: 0
                    waitSeconds: 300
                  type: object
                  properties:
                    order:
                      default: 0
                      description: "The order in which VMs of the namespace boot after both of their nodes lost power:
                        lower numbers first, equal numbers together."
                      type: integer
                      minimum: 0
                      maximum: 1000
                    waitSeconds:
                      default: 300
                      description: The longest time in seconds that the VM waits for VMs with a lower order. A VM counts
                        as started when it runs and, if it has a readiness probe, is ready.
                      type: integer
                      minimum: 0
                      maximum: 3600
                  description: When the VM starts relative to other VMs. A failover never waits.
                liveProtection:
                  type: object
                  properties:
                    maxPauseMs:
                      default: 300
                      description: The maximum time in milliseconds for sending the remaining memory while the VM is
                        paused for the switch. A VM with a high dirty rate needs more.
                      type: integer
                      minimum: 10
                      maximum: 60000
                    switchBack:
                      description: Switches the VM back to its original node once that replica is in sync, with a second
                        short pause. The status of the VirtualMachine and virtctl's consoles then
                        refer to the running VM, and not to its standby.
                      type: boolean
                  description: Settings for protecting a running VirtualMachine without a restart, by migrating it to
                    the second node.
                allowMasquerade:
                  type: boolean
                  description: Changes a bridge binding on the pod network, which cannot be protected, to masquerade
                    at the VM's next start. A VirtualMachine gets its binding back when protection
                    ends.
                disasterRecovery:
                  type: object
                  properties:
                    policyRef:
                      type: object
                      properties:
                        name:
                          type: string
                          minLength: 1
                          maxLength: 63
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          description: The name of the DRPolicy.
                      required:
                        - name
                      description: The DRPolicy that defines where recovery points of the VM go, and how often.
                  required:
                    - policyRef
                  description: Recovery points at a remote site, from which the VM can be started after the loss of
                    this site.
                monitoring:
                  type: object
                  properties:
                    probes:
                      description: Requests that are sent to the VM from another node, each once a second.
                      maxItems: 8
                      type: array
                      items:
                        type: object
                        properties:
                          name:
                            type: string
                            minLength: 1
                            maxLength: 63
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            description: The name of the probe in status, metrics and notifications.
                          port:
                            type: integer
                            minimum: 1
                            maximum: 65535
                            description: The TCP port of the VM.
                          tcp:
                            description: Opens a connection, or exchanges a line. A probe that names no protocol opens a TCP
                              connection.
                            type: object
                            properties:
                              send:
                                description: "A line that is sent with a line feed; the probe ends with the next line that comes
                                  back. Default: none."
                                type: string
                                minLength: 1
                                maxLength: 256
                              expect:
                                description: "A string that the response line must contain. Default: any line is accepted."
                                type: string
                                minLength: 1
                                maxLength: 256
                          tls:
                            description: Makes a TLS handshake, or exchanges a line over TLS.
                            type: object
                            properties:
                              serverName:
                                description: The name by which the server chooses its certificate and its site. The certificate is
                                  not verified.
                                type: string
                                minLength: 1
                                maxLength: 253
                                pattern: ^[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?$
                              send:
                                description: "A line that is sent with a line feed; the probe ends with the next line that comes
                                  back. Default: none."
                                type: string
                                minLength: 1
                                maxLength: 256
                              expect:
                                description: "A string that the response line must contain. Default: any line is accepted."
                                type: string
                                minLength: 1
                                maxLength: 256
                          http:
                            description: Sends an HTTP GET request.
                            type: object
                            properties:
                              path:
                                default: /
                                description: The path of a GET request, with its query. Redirects are not followed.
                                type: string
                                minLength: 1
                                maxLength: 1024
                                pattern: ^\/[!-~]*$
                              expectStatus:
                                description: "The expected status code. Default: any from 200 to 399."
                                type: integer
                                minimum: 100
                                maximum: 599
                              serverName:
                                description: "The Host header. Default: the address."
                                type: string
                                minLength: 1
                                maxLength: 253
                                pattern: ^[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?$
                          https:
                            description: Sends an HTTP GET request over TLS.
                            type: object
                            properties:
                              path:
                                default: /
                                description: The path of a GET request, with its query. Redirects are not followed.
                                type: string
                                minLength: 1
                                maxLength: 1024
                                pattern: ^\/[!-~]*$
                              expectStatus:
                                description: "The expected status code. Default: any from 200 to 399."
                                type: integer
                                minimum: 100
                                maximum: 599
                              serverName:
                                description: The name by which the server chooses its certificate and its site. The certificate is
                                  not verified.
                                type: string
                                minLength: 1
                                maxLength: 253
                                pattern: ^[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?$
                          postgres:
                            description: Runs a statement in PostgreSQL.
                            type: object
                            properties:
                              credentialsSecretRef:
                                type: object
                                properties:
                                  name:
                                    type: string
                                    minLength: 1
                                    maxLength: 253
                                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                                    description: The name of the Secret.
                                required:
                                  - name
                                description: A Secret of this namespace with the entries username and password. Only the prober
                                  reads it.
                              database:
                                default: postgres
                                description: The database.
                                type: string
                                minLength: 1
                                maxLength: 63
                              query:
                                default: SELECT 1
                                description: The SQL statement. The probe measures disk latency only if the statement writes.
                                type: string
                                minLength: 1
                                maxLength: 1024
                            required:
                              - credentialsSecretRef
                          redis:
                            description: Sends PING to Redis.
                            type: object
                            properties:
                              credentialsSecretRef:
                                type: object
                                properties:
                                  name:
                                    type: string
                                    minLength: 1
                                    maxLength: 253
                                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                                    description: The name of the Secret.
                                required:
                                  - name
                                description: A Secret of this namespace with the entries username and password. Only the prober
                                  reads it.
                              tls:
                                description: "Whether the port requires TLS. Default: false."
                                type: boolean
                              serverName:
                                description: The name by which the server chooses its certificate and its site. The certificate is
                                  not verified.
                                type: string
                                minLength: 1
                                maxLength: 253
                                pattern: ^[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?$
                          mysql:
                            description: Runs a statement in MySQL or MariaDB.
                            type: object
                            properties:
                              credentialsSecretRef:
                                type: object
                                properties:
                                  name:
                                    type: string
                                    minLength: 1
                                    maxLength: 253
                                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                                    description: The name of the Secret.
                                required:
                                  - name
                                description: A Secret of this namespace with the entries username and password. Only the prober
                                  reads it.
                              database:
                                description: "The database. Default: none."
                                type: string
                                minLength: 1
                                maxLength: 64
                              query:
                                default: SELECT 1
                                description: The SQL statement. The probe measures disk latency only if the statement writes.
                                type: string
                                minLength: 1
                                maxLength: 1024
                            required:
                              - credentialsSecretRef
                          reconnect:
                            default: false
                            description: Whether each request opens a connection, as some clients do. Otherwise the connection
                              is kept open.
                            type: boolean
                          objective:
                            description: The service level objective (SLO). Without it, the probe is slow when it takes much
                              longer than it usually does.
                            type: object
                            properties:
                              latencyMs:
                                type: integer
                                minimum: 1
                                maximum: 10000
                                description: The target response time, in milliseconds.
                              percent:
                                default: 99
                                description: The percentage of requests that must meet the target.
                                type: integer
                                minimum: 50
                                maximum: 100
                            required:
                              - latencyMs
                        required:
                          - name
                          - port
                        x-kubernetes-validations:
                          - rule: "[has(self.tcp), has(self.tls), has(self.http), has(self.https), has(self.postgres),
                              has(self.redis), has(self.mysql)].filter(given, given).size() <= 1"
                            message: must hold at most one of tcp, tls, http, https, postgres, redis, mysql
                      x-kubernetes-list-type: map
                      x-kubernetes-list-map-keys:
                        - name
                    dependsOn:
                      description: The services that the VM depends on. A slowdown in one of them is attributed to its
                        cause there.
                      maxItems: 8
                      type: array
                      items:
                        type: object
                        properties:
                          protectedVm:
                            description: A ProtectedVM of this namespace that has probes of its own.
                            type: string
                            minLength: 1
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          service:
                            description: A Service of this namespace. The prober opens connections to its first port.
                            type: string
                            minLength: 1
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        x-kubernetes-validations:
                          - rule: has(self.protectedVm) != has(self.service)
                            message: must hold either protectedVm or service
                      x-kubernetes-list-type: atomic
                    network:
                      description: How the prober reaches the VM.
                      type: object
                      properties:
                        name:
                          description: "The VM's network on which it is probed, by its name in the VirtualMachine. Default:
                            the first."
                          type: string
                          minLength: 1
                          maxLength: 63
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        attachment:
                          description: "A NetworkAttachmentDefinition of this namespace that gives the prober an address in
                            that network. Default: the one that the VM uses."
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    notify:
                      description: "Labels for the watchdog's notifications about this VM, by which Alertmanager chooses
                        receivers: team: payments."
                      type: object
                      additionalProperties:
                        type: string
                        maxLength: 63
                      maxProperties: 8
                      x-kubernetes-validations:
                        - rule: self.all(key, key.matches('^[a-zA-Z][a-zA-Z0-9_]{0,62}$') && !(key in ['alertname',
                            'incident', 'severity', 'source', 'site', 'node', 'component', 'part',
                            'fault', 'guest', 'namespace', 'name']))
                          message: must have names of up to 63 letters, digits and _ that begin with a letter, and none of
                            alertname, incident, severity, source, site, node, component, part,
                            fault, guest, namespace, name
                  description: Probes of the VM's services. When one gets slow, Twinrun reports which layer adds the
                    latency.
              required:
                - mode
                - placement
              x-kubernetes-validations:
                - rule: "has(self.recoverFrom) ? !has(self.virtualMachineRef) : has(self.virtualMachineTemplate) !=
                    has(self.virtualMachineRef)"
                  message: must hold either virtualMachineTemplate or virtualMachineRef or recoverFrom (beside which a
                    virtualMachineTemplate may change the machine)
                - rule: "!has(self.placement.preferredNode) || !has(self.failover) || !has(self.failover.group)"
                  message: "cannot be combined with failover.group, whose VMs follow each other: remove one of the
                    two"
                  fieldPath: .placement.preferredNode
                - rule: has(self.virtualMachineRef) == has(oldSelf.virtualMachineRef) && has(self.recoverFrom) ==
                    has(oldSelf.recoverFrom)
                  message: "cannot change between virtualMachineTemplate, virtualMachineRef and recoverFrom: create
                    another ProtectedVM"
              description: The VM to protect, its placement and its level of availability.
            status:
              type: object
              properties:
                observedGeneration:
                  description: The metadata.generation that this status reflects.
                  type: integer
                  minimum: 0
                conditions:
                  description: "Condition types: Ready, Reconciling, Stalled, InSync, QuorumReachable,
                    LatencyWithinBound, DisksHealthy, LinksHealthy, ComponentsHealthy, PlacementMet,
                    RecoveryPointFresh, ObjectiveMet, StoreRedundant, Running."
                  maxItems: 32
                  type: array
                  items:
                    type: object
                    properties:
                      type:
                        type: string
                        minLength: 1
                        maxLength: 316
                        pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?\/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                        description: The type of the condition.
                      status:
                        type: string
                        enum:
                          - "True"
                          - "False"
                          - Unknown
                        description: Whether the condition is true.
                      observedGeneration:
                        description: The metadata.generation to which the condition refers.
                        type: integer
                        minimum: 0
                      lastTransitionTime:
                        type: string
                        format: date-time
                        description: When the status last changed.
                      reason:
                        type: string
                        minLength: 1
                        maxLength: 1024
                        pattern: ^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$
                        description: The machine-readable reason.
                      message:
                        type: string
                        maxLength: 32768
                        description: A human-readable message, with the fix if there is one.
                    required:
                      - type
                      - status
                      - lastTransitionTime
                      - reason
                      - message
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - type
                operatorNamespace:
                  description: The namespace of the Lease twinrun-operator. This status is current only while that
                    Lease is renewed.
                  type: string
                  minLength: 1
                  maxLength: 63
                  pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                originNode:
                  description: The node whose replica has the VM's original volumes; empty after that replica was
                    replaced.
                  type: string
                  maxLength: 253
                guest:
                  description: The name of the VM for agents, engines and the quorum, and the name of its GuestPair.
                  type: string
                  minLength: 1
                  maxLength: 63
                  pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                term:
                  description: The term in the quorum's record; every failover or switchover increments it.
                  type: integer
                  minimum: 0
                quorum:
                  description: The quorum that has the VM's record, as its SplitSitePair named it when the VM was
                    created. Absent if that is the quorum of the installation.
                  type: object
                  properties:
                    preferred:
                      minItems: 1
                      maxItems: 4
                      type: array
                      items:
                        type: object
                        properties:
                          host:
                            type: string
                            minLength: 1
                            maxLength: 253
                            description: The host name or IP address.
                          port:
                            type: integer
                            minimum: 1
                            maximum: 65535
                            description: The TCP port.
                        required:
                          - host
                          - port
                      x-kubernetes-list-type: atomic
                      description: Replicas of the VM's initial quorum.
                    alternate:
                      description: Replicas of a second quorum with its own store. The VM's record may be moved there.
                      maxItems: 4
                      type: array
                      items:
                        type: object
                        properties:
                          host:
                            type: string
                            minLength: 1
                            maxLength: 253
                            description: The host name or IP address.
                          port:
                            type: integer
                            minimum: 1
                            maximum: 65535
                            description: The TCP port.
                        required:
                          - host
                          - port
                      x-kubernetes-list-type: atomic
                    inForce:
                      type: string
                      enum:
                        - preferred
                        - alternate
                      description: The desired active quorum. The VM's record determines the actual one; the agents move
                        the record while they reach both quorums.
                  required:
                    - preferred
                    - inForce
                primary:
                  description: The replica that runs the VM.
                  type: object
                  properties:
                    node:
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: The node of this replica.
                    vmi:
                      type: object
                      properties:
                        namespace:
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          description: The namespace of the VMI.
                        name:
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          description: The name of the VMI.
                      required:
                        - namespace
                        - name
                      description: The VirtualMachineInstance of this replica.
                  required:
                    - node
                    - vmi
                guestState:
                  type: string
                  enum:
                    - Paused
                    - Asleep
                  description: "Why the VM is not executing on its primary: a user paused it, or it is suspended.
                    Absent while the VM runs."
                power:
                  type: object
                  properties:
                    phase:
                      type: string
                      enum:
                        - Stopping
                        - Stopped
                        - Starting
                      description: The progress of the stop or restart.
                    message:
                      type: string
                      minLength: 1
                      maxLength: 1024
                      description: Why the VM is stopped, or what the operation is waiting for.
                    gracePeriodSeconds:
                      description: The time in seconds that the guest OS has to shut down before it is powered off.
                      type: integer
                      minimum: 0
                    until:
                      description: "Only if a site shutdown has stopped the VM: when it starts again, unless its nodes
                        reboot earlier."
                      type: string
                      format: date-time
                  required:
                    - phase
                    - message
                  description: Present from the beginning of an intended stop until the VM runs again, or has failed
                    to start.
                standby:
                  description: The replica that can take over; absent while there is none.
                  type: object
                  properties:
                    node:
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: The node of this replica.
                    vmi:
                      type: object
                      properties:
                        namespace:
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          description: The namespace of the VMI.
                        name:
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          description: The name of the VMI.
                      required:
                        - namespace
                        - name
                      description: The VirtualMachineInstance of this replica.
                    lagMs:
                      description: The age in milliseconds of the newest state that the standby has acknowledged; absent
                        while that is unknown.
                      type: number
                      minimum: 0
                  required:
                    - node
                    - vmi
                replicas:
                  description: Both replicas as they last reported, also while the VM is stopped or their nodes are
                    down.
                  maxItems: 2
                  type: array
                  items:
                    type: object
                    properties:
                      node:
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        description: The node of this replica.
                      content:
                        type: object
                        properties:
                          state:
                            type: string
                            enum:
                              - Empty
                              - Inconsistent
                              - Consistent
                            description: "Empty: a volume does not have the VM's data, because it is new, was lost, or belongs
                              to something else. Inconsistent: a resync has copied only some blocks.
                              Consistent: the volumes hold the VM as it was at one time. The VM
                              boots only from a Consistent replica."
                          time:
                            description: For a Consistent replica, the last time at which it is known to have had the VM's
                              current data. Otherwise, when the state began. Absent if unknown, and
                              in a ProtectedVM while the replica is current.
                            type: string
                            format: date-time
                          message:
                            description: Why the replica is not Consistent.
                            type: string
                            minLength: 1
                            maxLength: 1024
                          isCleanStop:
                            description: True if the volumes hold the end of a shutdown with both replicas in sync. Either can
                              then start the VM.
                            type: boolean
                          hasAllCommits:
                            description: True for a standby with durable commits while its primary or the quorum confirms that
                              it is in sync. It boots the VM by itself after a blackout.
                            type: boolean
                          isDisputed:
                            description: True if the disks differ from the other replica's, and nothing shows which one is
                              damaged.
                            type: boolean
                          isChecked:
                            description: True if the volumes of a stopped VM were examined before the deletion of its other
                              replica.
                            type: boolean
                          generation:
                            description: How far the VM's history had come when the volumes were last written; absent if they
                              never were.
                            type: object
                            properties:
                              term:
                                type: integer
                                minimum: 0
                                description: The term of the quorum's record that the volumes belong to.
                              isOwner:
                                type: boolean
                                description: Whether this replica was the primary in that term.
                              recordVersion:
                                type: integer
                                minimum: 0
                                description: The latest version of the record that the primary was known to have seen.
                              termStartVersion:
                                type: integer
                                minimum: 0
                                description: The first version that the primary saw in that term; 0 if unknown.
                              syncedVersion:
                                type: integer
                                minimum: 0
                                description: The version that last declared the replicas in sync in that term; 0 if none.
                              overrideTerm:
                                type: integer
                                minimum: 0
                                description: The term of the latest override; 0 if there was none.
                            required:
                              - term
                              - isOwner
                              - recordVersion
                              - termStartVersion
                              - syncedVersion
                              - overrideTerm
                          serial:
                            description: How far the primary had come with its last standby, as this replica knows it; absent
                              while in sync.
                            type: object
                            properties:
                              lineage:
                                type: string
                                minLength: 1
                                maxLength: 253
                                description: The primary's term, override and volumes. Only serials of the same override and volumes
                                  can be compared.
                              serial:
                                type: integer
                                minimum: 0
                                description: Grows while the VM writes to both replicas. It falls if the primary's server is
                                  reverted.
                            required:
                              - lineage
                              - serial
                          volumes:
                            maxItems: 66
                            type: array
                            items:
                              type: object
                              properties:
                                name:
                                  type: string
                                  minLength: 1
                                  maxLength: 253
                                  description: The name of the disk, or firmware.variables or firmware.tpm for the firmware state.
                                id:
                                  description: The identity of the volume; absent until the VM's data is written to it.
                                  type: string
                                  minLength: 1
                                  maxLength: 64
                                state:
                                  type: string
                                  enum:
                                    - Empty
                                    - Inconsistent
                                    - Consistent
                                  description: The state of this volume.
                              required:
                                - name
                                - state
                            x-kubernetes-list-type: atomic
                            description: The replica's persistent, writable volumes.
                        required:
                          - state
                          - volumes
                        description: What the replica's volumes contain; absent while that is unknown.
                    required:
                      - node
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - node
                addresses:
                  maxItems: 64
                  type: array
                  items:
                    type: object
                    properties:
                      network:
                        type: string
                        minLength: 1
                        maxLength: 253
                        description: The name of the network in the VM's spec.
                      address:
                        type: string
                        minLength: 1
                        maxLength: 64
                        description: The VM's first unicast IP address on it.
                    required:
                      - network
                      - address
                  x-kubernetes-list-type: atomic
                  description: The VM's last known addresses. KubeVirt learns most addresses on secondary networks
                    from the guest agent.
                connections:
                  type: string
                  minLength: 1
                  maxLength: 1024
                  description: Whether the VM's open connections survive a failover and a switchover, given its mode
                    and networks.
                links:
                  description: The replication links between the two nodes, as the primary sees them.
                  maxItems: 8
                  type: array
                  items:
                    type: object
                    properties:
                      name:
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        description: The name of the link.
                      alive:
                        type: boolean
                        description: Whether the other node answers over this link.
                      carriesData:
                        description: Whether checkpoints use this link; heartbeats use all links.
                        type: boolean
                      rttMs:
                        description: The shortest of the last round trips, in milliseconds; absent in HighAvailability,
                          where the status is written only when something happens.
                        type: number
                        minimum: 0
                    required:
                      - name
                      - alive
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - name
                checkpoint:
                  description: Metrics of recent checkpoints, updated at most every ten seconds.
                  type: object
                  properties:
                    epoch:
                      description: The number of the newest checkpoint.
                      type: integer
                      minimum: 0
                    perSecond:
                      type: number
                      minimum: 0
                      description: Checkpoints per second.
                    pause:
                      type: object
                      properties:
                        p50Ms:
                          type: number
                          minimum: 0
                          description: The median, in milliseconds.
                        p99Ms:
                          type: number
                          minimum: 0
                          description: The 99th percentile, in milliseconds.
                      required:
                        - p50Ms
                        - p99Ms
                      description: How long the VM is paused for a checkpoint.
                    addedLatency:
                      type: object
                      properties:
                        p50Ms:
                          type: number
                          minimum: 0
                          description: The median, in milliseconds.
                        p99Ms:
                          type: number
                          minimum: 0
                          description: The 99th percentile, in milliseconds.
                      required:
                        - p50Ms
                        - p99Ms
                      description: How long the VM's output is buffered.
                    dirtyPagesP50:
                      type: number
                      minimum: 0
                      description: The median number of memory pages that change between two checkpoints.
                  required:
                    - perSecond
                    - pause
                    - addedLatency
                    - dirtyPagesP50
                disks:
                  description: The VM's disks.
                  maxItems: 64
                  type: array
                  items:
                    type: object
                    properties:
                      name:
                        type: string
                        minLength: 1
                        maxLength: 253
                        description: The name of the disk in the VM's spec.
                      syncPercent:
                        type: number
                        minimum: 0
                        maximum: 100
                        description: How much of the disk the standby has, in percent.
                    required:
                      - name
                      - syncPercent
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - name
                resync:
                  description: The resync in progress, if any.
                  type: object
                  properties:
                    percent:
                      type: number
                      minimum: 0
                      maximum: 100
                      description: How much of memory and disks the standby has, in percent.
                    leftBytes:
                      type: integer
                      minimum: 0
                      description: The number of bytes that remain to be copied.
                    secondsLeft:
                      description: The estimated time remaining; absent while unknown.
                      type: integer
                      minimum: 0
                  required:
                    - percent
                    - leftBytes
                verification:
                  description: Whether memory and disks of the standby are equal to those of the VM, compared by
                    hashes; absent if they were never compared.
                  type: object
                  properties:
                    percent:
                      description: The progress of the comparison under way, in percent; absent while there is none.
                      type: number
                      minimum: 0
                      maximum: 100
                    isRequired:
                      description: True while the standby may be stale, as after an upgrade from 0.3.0. Switchovers wait
                        for its comparison.
                      type: boolean
                    last:
                      description: The last comparison that was completed.
                      type: object
                      properties:
                        at:
                          type: string
                          format: date-time
                          description: When the comparison ended.
                        epoch:
                          type: integer
                          minimum: 0
                          description: The newest checkpoint that was compared.
                        comparedBytes:
                          type: integer
                          minimum: 0
                          description: How many bytes of memory and disks were compared; of the disks alone if the standby has
                            no memory of the VM.
                        differingBytes:
                          type: integer
                          minimum: 0
                          description: How many bytes differed at the standby.
                        leftBytes:
                          type: integer
                          minimum: 0
                          description: How many of these bytes still differ. Memory is copied again, but disk data is not.
                        unknownBytes:
                          type: integer
                          minimum: 0
                          description: How many bytes could not be compared, because the VM wrote there all the time.
                        isLoadChecked:
                          description: True if the standby's QEMU was shown to load the VM's device state. A HighAvailability
                            standby has none.
                          type: boolean
                        asked:
                          description: The value of the annotation twinrun.dev/verify that asked for the comparison; absent if
                            the schedule did.
                          type: string
                          minLength: 1
                          maxLength: 253
                      required:
                        - at
                        - epoch
                        - comparedBytes
                        - differingBytes
                        - leftBytes
                        - unknownBytes
                    refusal:
                      description: The last comparison that was refused or not completed, if that was later than the last
                        completed one.
                      type: object
                      properties:
                        at:
                          type: string
                          format: date-time
                          description: When the comparison was refused or aborted.
                        message:
                          type: string
                          minLength: 1
                          maxLength: 1024
                          description: Why, with the fix.
                        asked:
                          description: The value of the annotation twinrun.dev/verify that asked for the comparison; absent if
                            the schedule did.
                          type: string
                          minLength: 1
                          maxLength: 253
                      required:
                        - at
                        - message
                lastFailover:
                  description: The last failover.
                  type: object
                  properties:
                    cause:
                      type: string
                      minLength: 1
                      maxLength: 1024
                      description: What had failed, as seen by the replica that took over.
                    at:
                      type: string
                      format: date-time
                      description: When the VM resumed.
                    detectionMs:
                      description: The time from the last contact with the primary until the failover began, in
                        milliseconds; absent if it was not measured.
                      type: integer
                      minimum: 0
                    durationMs:
                      description: How long the VM was paused after the failover began, in milliseconds; absent if it was
                        not measured. Add detectionMs for the whole pause.
                      type: integer
                      minimum: 0
                    epoch:
                      type: integer
                      minimum: 0
                      description: The checkpoint from which the VM resumed.
                  required:
                    - cause
                    - at
                    - epoch
                switchoverFailure:
                  type: object
                  properties:
                    outcome:
                      type: string
                      enum:
                        - Aborted
                        - Rebooted
                      description: "Aborted: the VM continued where it was. Rebooted: the VM lost its memory, and booted
                        from its disks."
                    at:
                      type: string
                      format: date-time
                      description: When the switchover failed.
                    term:
                      type: integer
                      minimum: 0
                      description: The term in which the VM continued or booted.
                    message:
                      type: string
                      minLength: 1
                      maxLength: 1024
                      description: What happened.
                    pausesPlannedWork:
                      type: boolean
                      description: Whether automatic switchovers, renewals and agent upgrades of all VMs wait for `faults
                        clear`.
                  required:
                    - outcome
                    - at
                    - term
                    - message
                    - pausesPlannedWork
                  description: The last switchover that failed.
                stall:
                  type: object
                  properties:
                    reason:
                      type: string
                      enum:
                        - PairLost
                        - LastCopy
                        - RestoreIncomplete
                        - RestoreUnconfirmed
                        - StartFailed
                        - RestartNeeded
                      description: A reason of the condition Stalled.
                    message:
                      type: string
                      minLength: 1
                      maxLength: 4096
                      description: The cause, and what to do.
                  required:
                    - reason
                    - message
                  description: The operator's record of a stall whose cause it cannot observe again. Read the
                    condition Stalled instead.
                deleting:
                  description: True once the operator has begun to delete the VM's objects, its GuestPair among them.
                  type: boolean
                convertsTo:
                  type: string
                  minLength: 1
                  maxLength: 253
                  pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                  description: The VirtualMachine that takes over the VM's disks when the ProtectedVM is deleted.
                    Present only with the annotation twinrun.dev/keep-vm.
                claimHandover:
                  type: object
                  properties:
                    node:
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: The node of the new claims. The VM switches over to it if it runs on the other one.
                    claims:
                      maxItems: 256
                      type: array
                      items:
                        type: object
                        properties:
                          from:
                            type: string
                            minLength: 1
                            maxLength: 253
                            description: The claim that the VirtualMachine names, which lacks all writes since the VM left it.
                          to:
                            type: string
                            minLength: 1
                            maxLength: 253
                            description: The claim that it gets instead.
                        required:
                          - from
                          - to
                      x-kubernetes-list-type: atomic
                      description: One item for each disk.
                  required:
                    - node
                    - claims
                  description: The claims that an adopted VirtualMachine would get if the protection ended now.
                    Present only if the VM has left that VirtualMachine's own.
                history:
                  description: The history of the VM's nodes and protection state, the latest change first.
                  maxItems: 32
                  type: array
                  items:
                    type: object
                    properties:
                      at:
                        type: string
                        format: date-time
                        description: When it began.
                      primary:
                        description: The node that ran the VM from then on; absent if none did.
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      standby:
                        description: The node of the standby; absent if there was none.
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      ready:
                        type: boolean
                        description: Whether the VM would have survived the loss of either node.
                      says:
                        type: string
                        minLength: 1
                        maxLength: 256
                        description: A description of the change.
                      by:
                        description: The user who requested the change, for a quorum override or node maintenance.
                        type: string
                        minLength: 1
                        maxLength: 253
                    required:
                      - at
                      - ready
                      - says
                  x-kubernetes-list-type: atomic
                group:
                  description: The group that failover.group names; absent without a group.
                  type: object
                  properties:
                    name:
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: The name of the group.
                    node:
                      description: The node on which the VMs of the group run, or to which they are moving.
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    members:
                      minItems: 1
                      maxItems: 64
                      type: array
                      items:
                        type: object
                        properties:
                          name:
                            type: string
                            minLength: 1
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            description: The ProtectedVM.
                          primary:
                            description: The node that runs the VM; absent while no node does.
                            type: string
                            minLength: 1
                            maxLength: 63
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        required:
                          - name
                      x-kubernetes-list-type: map
                      x-kubernetes-list-map-keys:
                        - name
                      description: The VMs of the group that have their nodes already, the oldest first.
                  required:
                    - name
                    - members
                hardware:
                  type: object
                  properties:
                    phase:
                      type: string
                      enum:
                        - Applied
                        - Growing
                        - RestartRequired
                        - Restarting
                        - RollingBack
                        - RolledBack
                        - Refused
                      description: The progress of spec.hardware. Growing also covers the change of a CD.
                    message:
                      description: What is pending or has failed; absent in the phase Applied.
                      type: string
                      minLength: 1
                      maxLength: 2048
                    cpus:
                      type: integer
                      minimum: 0
                      description: The number of virtual CPUs.
                    memory:
                      description: The VM's memory.
                      type: string
                      minLength: 1
                      maxLength: 64
                    instancetype:
                      description: The VM's instance type.
                      type: string
                      minLength: 1
                      maxLength: 253
                    disks:
                      description: The VM's disks.
                      maxItems: 256
                      type: array
                      items:
                        type: object
                        properties:
                          name:
                            type: string
                            minLength: 1
                            maxLength: 253
                            description: The name of the disk.
                          claimName:
                            description: The claim that spec.hardware has attached as this disk.
                            type: string
                            minLength: 1
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          bytes:
                            description: The size as last reported; absent for a disk that cannot grow.
                            type: integer
                            minimum: 0
                          limit:
                            description: The limit of the disk's growth; absent unless a storage class sets one.
                            type: object
                            properties:
                              bytes:
                                type: integer
                                minimum: 0
                                description: The largest size that fits the claims.
                              message:
                                type: string
                                minLength: 1
                                maxLength: 1024
                                description: Why a claim cannot be expanded, and the fix.
                            required:
                              - bytes
                              - message
                        required:
                          - name
                      x-kubernetes-list-type: atomic
                    interfaces:
                      description: The VM's network interfaces.
                      maxItems: 256
                      type: array
                      items:
                        type: object
                        properties:
                          name:
                            type: string
                            minLength: 1
                            maxLength: 253
                            description: The name of the interface.
                          network:
                            type: string
                            minLength: 1
                            maxLength: 317
                            description: The NetworkAttachmentDefinition, or pod.
                        required:
                          - name
                          - network
                      x-kubernetes-list-type: atomic
                    cdDrive:
                      description: The drive whose CD changes while the VM runs; absent if the VM has none.
                      type: object
                      properties:
                        claimName:
                          description: The claim whose ISO is in the drive, or that a stopped VM gets after its start; absent
                            if the drive is empty.
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      x-kubernetes-map-type: atomic
                  required:
                    - phase
                    - cpus
                  description: The hardware that the VM has now, and the progress of a change.
                retiredVolumes:
                  maxItems: 260
                  type: array
                  items:
                    type: object
                    properties:
                      claim:
                        type: string
                        minLength: 1
                        maxLength: 253
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        description: The name of the PersistentVolumeClaim.
                      namespace:
                        type: string
                        minLength: 1
                        maxLength: 253
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        description: The namespace of the claim.
                      uid:
                        type: string
                        minLength: 1
                        maxLength: 64
                        description: The UID of the claim.
                      disk:
                        type: string
                        minLength: 1
                        maxLength: 253
                        description: The name of the disk in the VM's spec, or firmware.state.
                      node:
                        description: The node of the replica that used the volume; absent if that is unknown.
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      replica:
                        description: The name of that replica's VMI. Volumes with the same replica and namespace belong
                          together.
                        type: string
                        minLength: 1
                        maxLength: 253
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      reason:
                        type: string
                        enum:
                          - Replaced
                          - Diverged
                          - Detached
                          - Unknown
                        description: "Replaced: the primary continues its content, so it is deleted once the new standby is
                          in sync. Diverged: it may have writes that the primary lacks. Detached:
                          its disk was detached. Unknown: there is no record of it. The last three
                          stay until they are released, unless the node of a Diverged volume proves
                          it to be Replaced."
                      since:
                        description: When the volume was retired; absent if that is unknown.
                        type: string
                        format: date-time
                      content:
                        description: The content as its replica last reported it; absent if that is unknown.
                        type: object
                        properties:
                          state:
                            type: string
                            enum:
                              - Empty
                              - Inconsistent
                              - Consistent
                            description: The state of the content.
                          time:
                            description: The time that the replica reported with that state.
                            type: string
                            format: date-time
                        required:
                          - state
                      isNewest:
                        description: "For a detached disk: whether the VM last ran from this copy."
                        type: boolean
                      isUserOwned:
                        description: Whether the claim is the user's own. Twinrun never deletes it.
                        type: boolean
                    required:
                      - claim
                      - namespace
                      - uid
                      - disk
                      - reason
                  x-kubernetes-list-type: atomic
                  description: Volumes with data of the VM that no replica uses; absent while there are none.
                staleClaims:
                  maxItems: 260
                  type: array
                  items:
                    type: string
                    minLength: 1
                    maxLength: 253
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                  x-kubernetes-list-type: atomic
                  description: The claims in this namespace that may lack writes of the VM, such as those of a standby
                    that is not in sync. An admission policy denies their snapshots and clones.
                volumeRelease:
                  type: object
                  properties:
                    id:
                      type: string
                      minLength: 1
                      maxLength: 64
                      description: The ID that the requester chose.
                    uids:
                      maxItems: 260
                      type: array
                      items:
                        type: string
                        minLength: 1
                        maxLength: 64
                      x-kubernetes-list-type: atomic
                      description: The UIDs of the claims to release.
                    phase:
                      type: string
                      enum:
                        - Deleting
                        - Succeeded
                        - Failed
                      description: "Failed: the request was refused, and deleted nothing."
                    message:
                      type: string
                      minLength: 1
                      maxLength: 1024
                      description: The progress, result or error.
                  required:
                    - id
                    - uids
                    - phase
                    - message
                  description: The latest request to release retired volumes.
                cpu:
                  type: object
                  properties:
                    model:
                      type: string
                      minLength: 1
                      maxLength: 256
                      description: The CPU model of both replicas.
                    lostModel:
                      description: The model that the VM would have without protection, on the node of its start; absent
                        if it is the same.
                      type: string
                      minLength: 1
                      maxLength: 256
                    lostFeatures:
                      description: The features of that node which the VM does not have, because its other node lacks
                        them.
                      maxItems: 256
                      type: array
                      items:
                        type: string
                        minLength: 1
                        maxLength: 63
                      x-kubernetes-list-type: atomic
                  required:
                    - model
                  description: The VM's CPU; absent if KubeVirt's node labels name no model.
                liveProtection:
                  type: object
                  properties:
                    phase:
                      type: string
                      enum:
                        - Preparing
                        - Disks
                        - Memory
                        - Switch
                        - Moved
                        - Refused
                      description: "Preparing: the second node is being prepared. Disks, Memory: these are copied while
                        the VM runs. Switch: the VM is paused and changes nodes. Moved: it runs
                        under Twinrun. Refused: it runs as before, unprotected."
                    sourceNode:
                      description: The node on which the VM ran when the migration began.
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    targetNode:
                      description: The node to which the VM migrates.
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    attempt:
                      description: The number of the attempt, from 1; absent before the first one.
                      type: integer
                      minimum: 0
                    percent:
                      description: How much of disks and memory the second node has, in percent.
                      type: number
                      minimum: 0
                      maximum: 100
                    leftBytes:
                      description: How many bytes of disks and memory are still to be copied.
                      type: integer
                      minimum: 0
                    secondsLeft:
                      description: The estimated time remaining; absent while that is unknown.
                      type: integer
                      minimum: 0
                    pauseMs:
                      description: "With Moved: how long the VM was paused, in milliseconds; absent if it could not be
                        measured."
                      type: integer
                      minimum: 0
                    neededPauseMs:
                      description: "With MemoryTooBusy: a value of spec.liveProtection.maxPauseMs with which the VM could
                        have moved."
                      type: integer
                      minimum: 0
                    reason:
                      description: "With Refused: why the VM cannot be protected without a restart."
                      type: string
                      enum:
                        - CalledOff
                        - SourceNotFound
                        - OwnedElsewhere
                        - MigrationBlocked
                        - MachineDiffers
                        - MemoryTooBusy
                        - DisksTooBusy
                        - TargetLost
                        - Interrupted
                        - PodNetwork
                        - InstanceDiffers
                        - GuestPaused
                        - NoTargetNode
                        - LauncherOlder
                        - TargetNotStarted
                        - SourceNodeUnfit
                        - DiskNotCopied
                        - AgentOutdated
                    message:
                      description: What the migration is waiting for, or why it failed.
                      type: string
                      minLength: 1
                      maxLength: 2048
                    since:
                      description: When this phase began.
                      type: string
                      format: date-time
                    instanceUid:
                      description: The UID of the source VirtualMachineInstance.
                      type: string
                      minLength: 1
                      maxLength: 63
                    generation:
                      description: "With Refused: the metadata.generation that was refused. After a change of the spec it
                        is tried again."
                      type: integer
                      minimum: 0
                  required:
                    - phase
                  description: The status of live protection; absent if the VM was started under protection.
                recovery:
                  type: object
                  properties:
                    request:
                      type: string
                      minLength: 1
                      maxLength: 2048
                      description: The request being processed; if spec.recoverFrom differs from it, the recovery
                        restarts.
                    use:
                      type: string
                      enum:
                        - Test
                        - Takeover
                      description: What the point is used for.
                    guest:
                      type: string
                      minLength: 1
                      maxLength: 253
                      description: The VM, as the vault knows it.
                    uid:
                      type: string
                      minLength: 1
                      maxLength: 253
                      description: The uid of the VM.
                    site:
                      type: string
                      minLength: 1
                      maxLength: 253
                      description: The site that the VM comes from.
                    point:
                      type: integer
                      minimum: 0
                      description: The number of the recovery point.
                    at:
                      type: string
                      format: date-time
                      description: The time of the recovery point.
                    firmwareUuid:
                      description: The firmware UUID under which the VM's TPM state and UEFI variables are restored.
                      type: string
                      minLength: 1
                      maxLength: 36
                    copiedPoint:
                      description: The recovery point from which the disks were restored while the VM still ran at the
                        source site.
                      type: integer
                      minimum: 0
                    generation:
                      description: The number of the VM's site failovers, including this recovery. Absent for a test.
                      type: integer
                      minimum: 0
                    disks:
                      maxItems: 64
                      type: array
                      items:
                        type: object
                        properties:
                          name:
                            type: string
                            minLength: 1
                            maxLength: 253
                            description: The disk, as the vault knows it.
                          claim:
                            type: string
                            minLength: 1
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            description: The PersistentVolumeClaim that the disk is in.
                          bytes:
                            type: integer
                            minimum: 0
                            description: The size of the disk.
                          filledBytes:
                            type: integer
                            minimum: 0
                            description: The number of bytes restored.
                        required:
                          - name
                          - claim
                          - bytes
                          - filledBytes
                      x-kubernetes-list-type: atomic
                      description: The VM's disks.
                    completedAt:
                      description: When the disks were restored and the VirtualMachine was created.
                      type: string
                      format: date-time
                    test:
                      description: The result of the test.
                      type: object
                      properties:
                        result:
                          type: string
                          enum:
                            - Passed
                            - Unproven
                            - Failed
                          description: "Passed: the readiness probe or the guest agent responded. Unproven: the VM runs, and
                            has neither."
                        message:
                          type: string
                          minLength: 1
                          maxLength: 4096
                          description: Details of the result.
                        at:
                          type: string
                          format: date-time
                          description: The time of the result.
                        durationSeconds:
                          description: The age of the test VM at that time.
                          type: integer
                          minimum: 0
                      required:
                        - result
                        - message
                        - at
                    return:
                      type: object
                      properties:
                        id:
                          type: string
                          minLength: 1
                          maxLength: 63
                          description: The vault's ID of this failback.
                        phase:
                          type: string
                          enum:
                            - Asked
                            - Sending
                            - Copying
                            - Stopping
                            - Finishing
                            - Returned
                            - CalledOff
                            - Overtaken
                          description: "Asked: the vault has not accepted yet. Sending: the vault receives the VM's changes.
                            Copying: the source site receives them while the VM runs. Stopping: the
                            VM is paused and the rest is sent. Finishing: the source site receives
                            the rest. Returned: that site owns the VM again. CalledOff: cancelled;
                            the VM stays here. Overtaken: the VM was started elsewhere during the
                            failback, and stays stopped here."
                        message:
                          type: string
                          minLength: 1
                          maxLength: 2048
                          description: A human-readable description of the phase.
                        obstacle:
                          description: What blocks the failback, with the fix.
                          type: string
                          minLength: 1
                          maxLength: 2048
                        since:
                          type: string
                          format: date-time
                          description: When the failback was requested.
                        vault:
                          description: Where the VM's nodes reach the vault; absent until the vault has agreed.
                          type: object
                          properties:
                            host:
                              type: string
                              minLength: 1
                              maxLength: 253
                              description: The host name or IP address.
                            port:
                              type: integer
                              minimum: 1
                              maximum: 65535
                              description: The TCP port.
                          required:
                            - host
                            - port
                        crossedBytes:
                          description: The number of bytes sent to the source site.
                          type: integer
                          minimum: 0
                      required:
                        - id
                        - phase
                        - message
                        - since
                      description: The VM's failback to its source site, requested by the annotation twinrun.dev/return.
                  required:
                    - request
                    - use
                    - guest
                    - uid
                    - site
                    - point
                    - at
                    - disks
                  description: The recovery point from which the VM is created, and the progress of the recovery.
                faults:
                  description: "Components of the VM's replicas that failed: those out of service first, then the
                    latest faults."
                  maxItems: 32
                  type: array
                  items:
                    type: object
                    properties:
                      node:
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        description: The node that the component belongs to.
                      component:
                        type: string
                        minLength: 1
                        maxLength: 300
                        pattern: ^(host|agent|engine|qemu|devices|memory|(disk|link|uplink)\/[^\s]+)$
                        description: "What failed: host, agent, engine, qemu, devices, memory, disk/NAME, link/NAME or
                          uplink/NAME."
                      code:
                        type: string
                        minLength: 1
                        maxLength: 64
                        pattern: ^[A-Z][A-Za-z0-9]*$
                        description: The machine-readable fault code.
                      message:
                        type: string
                        minLength: 1
                        maxLength: 1024
                        description: A human-readable description of the fault.
                      firstAt:
                        type: string
                        format: date-time
                        description: When the fault was seen for the first time.
                      lastAt:
                        type: string
                        format: date-time
                        description: When the fault was seen last.
                      count:
                        type: integer
                        minimum: 0
                        description: How often the fault was seen.
                      repairedAt:
                        description: When the component worked again after the fault; absent while it does not work.
                        type: string
                        format: date-time
                      incidents:
                        maxItems: 16
                        type: array
                        items:
                          type: string
                          format: date-time
                        x-kubernetes-list-type: atomic
                        description: When the fault put the component out of service, within the last hour.
                      done:
                        type: string
                        minLength: 1
                        maxLength: 1024
                        description: The action that Twinrun takes.
                      remedy:
                        type: string
                        minLength: 1
                        maxLength: 1024
                        description: The recommended user action.
                      state:
                        type: string
                        enum:
                          - Isolated
                          - OutOfService
                          - InService
                        description: "OutOfService: the component does not work. InService: it works again. Isolated: it
                          failed repeatedly, and is not used for a new replica until a user clears
                          it (kubectl twinrun faults clear)."
                      clearedAt:
                        description: When a user last cleared the component; earlier faults no longer count.
                        type: string
                        format: date-time
                    required:
                      - node
                      - component
                      - code
                      - message
                      - firstAt
                      - lastAt
                      - count
                      - incidents
                      - done
                      - remedy
                      - state
                  x-kubernetes-list-type: atomic
                hardwareFaults:
                  description: Hardware faults of the VM's nodes; absent while there are none.
                  maxItems: 32
                  type: array
                  items:
                    type: object
                    properties:
                      node:
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        description: The node that the part belongs to.
                      part:
                        type: string
                        minLength: 1
                        maxLength: 253
                        description: The part as KIND/NAME, with @SLOT where Linux knows the slot.
                      code:
                        type: string
                        minLength: 1
                        maxLength: 64
                        pattern: ^[A-Z][A-Za-z0-9]*$
                        description: The machine-readable fault code.
                      predictsLoss:
                        type: boolean
                        description: Whether the fault predicts the loss of the node or of its data. If not, it only needs
                          attention.
                      message:
                        type: string
                        minLength: 1
                        maxLength: 1024
                        description: A human-readable description of the fault.
                      since:
                        type: string
                        format: date-time
                        description: When the fault began.
                      remedy:
                        type: string
                        minLength: 1
                        maxLength: 1024
                        description: The recommended user action.
                    required:
                      - node
                      - part
                      - code
                      - predictsLoss
                      - message
                      - since
                      - remedy
                  x-kubernetes-list-type: atomic
                disasterRecovery:
                  type: object
                  properties:
                    policy:
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: The DRPolicy.
                    objectiveSeconds:
                      type: integer
                      minimum: 0
                      description: The RPO, in seconds.
                    newestPoint:
                      description: The time of the latest recovery point; absent while there is none.
                      type: string
                      format: date-time
                    ageSeconds:
                      description: The age of the newest point when it was last reported, which is about once a minute.
                      type: integer
                      minimum: 0
                    backlogBytes:
                      description: The number of bytes not yet sent to the vault.
                      type: integer
                      minimum: 0
                    notFrozen:
                      type: object
                      properties:
                        at:
                          type: string
                          format: date-time
                          description: When the recovery point was created.
                        message:
                          type: string
                          minLength: 1
                          maxLength: 1024
                          description: A human-readable reason.
                      required:
                        - at
                        - message
                      description: Why the file systems were not frozen at the last attempt. Absent if they were, and with
                        consistency Crash.
                    notTogether:
                      type: object
                      properties:
                        at:
                          type: string
                          format: date-time
                          description: When the recovery point was created.
                        message:
                          type: string
                          minLength: 1
                          maxLength: 1024
                          description: A human-readable reason.
                      required:
                        - at
                        - message
                      description: Why the last recovery point does not show the same moment as those of the other VMs in
                        the failover group. Absent if it does, and without a group.
                    lastTest:
                      description: The vault's last test of a point of the VM; absent before the first one.
                      type: object
                      properties:
                        at:
                          type: string
                          format: date-time
                          description: The time of the test.
                        passed:
                          type: boolean
                          description: Whether the test passed.
                        message:
                          type: string
                          maxLength: 1024
                          description: Details of the result.
                      required:
                        - at
                        - passed
                        - message
                    fullInDays:
                      description: Whole days until the vault is full, at the present growth; absent while that is a week
                        or more.
                      type: integer
                      minimum: 0
                    points:
                      description: The points, the newest first. Of more than 64, the newest 32 and a sample of the older
                        ones.
                      maxItems: 64
                      type: array
                      items:
                        type: object
                        properties:
                          number:
                            type: integer
                            minimum: 0
                            description: The number of the point; it counts up for each VM.
                          at:
                            type: string
                            format: date-time
                            description: The time of the recovery point.
                          kind:
                            type: string
                            enum:
                              - Crash
                              - Application
                            description: "Crash: the disks are as after a loss of power. Application: the VM's file systems were
                              frozen."
                          group:
                            description: Points of this group with the same time are consistent across its VMs. Absent for an
                              independent point.
                            type: string
                            minLength: 1
                            maxLength: 317
                          bytes:
                            type: integer
                            minimum: 0
                            description: How much was sent for the point.
                          memory:
                            description: Whether the point includes the VM's memory, so that the VM can resume from it.
                            type: boolean
                          lockedUntil:
                            description: Nobody can remove the point before this time.
                            type: string
                            format: date-time
                          test:
                            description: The last test of the point.
                            type: object
                            properties:
                              at:
                                type: string
                                format: date-time
                                description: The time of the test.
                              passed:
                                type: boolean
                                description: Whether the test passed.
                              message:
                                type: string
                                maxLength: 1024
                                description: Details of the result.
                            required:
                              - at
                              - passed
                              - message
                        required:
                          - number
                          - at
                          - kind
                          - bytes
                      x-kubernetes-list-type: atomic
                    countedSince:
                      description: "The start of the RPO history: the first recovery point, or the end of the violations
                        that were dropped."
                      type: string
                      format: date-time
                    lapses:
                      description: "RPO violations: periods in which the latest point was too old or its age unknown, the
                        latest first. A period with the reason NotRunning, NotReported, NotObserved
                        or Superseded counts neither as met nor as missed."
                      maxItems: 32
                      type: array
                      items:
                        type: object
                        properties:
                          from:
                            type: string
                            format: date-time
                            description: When the period began.
                          until:
                            description: When it ended; absent while it lasts.
                            type: string
                            format: date-time
                          reason:
                            type: string
                            minLength: 1
                            maxLength: 64
                            description: "The reason that the condition RecoveryPointFresh had, or NotObserved: no operator
                              ran."
                        required:
                          - from
                          - reason
                      x-kubernetes-list-type: atomic
                  required:
                    - policy
                    - objectiveSeconds
                  description: The recovery points of the VM; absent without spec.disasterRecovery.
                snapshots:
                  type: object
                  properties:
                    items:
                      maxItems: 32
                      type: array
                      items:
                        type: object
                        properties:
                          name:
                            type: string
                            minLength: 1
                            maxLength: 63
                            description: The name of the snapshot.
                          point:
                            type: integer
                            minimum: 0
                            description: The number of its recovery point.
                          at:
                            type: string
                            format: date-time
                            description: The time of the recovery point.
                          kind:
                            type: string
                            enum:
                              - Crash
                              - Application
                            description: "Application: the VM's file systems were frozen."
                          damaged:
                            description: Whether the vault has found damage in the point.
                            type: boolean
                        required:
                          - name
                          - point
                          - at
                          - kind
                      x-kubernetes-list-type: atomic
                      description: The snapshots as the vault last listed them, the newest first.
                    request:
                      type: object
                      properties:
                        id:
                          type: string
                          minLength: 1
                          maxLength: 64
                          description: The ID that the requester chose.
                        action:
                          type: string
                          enum:
                            - Take
                            - Delete
                            - Restore
                            - Copy
                          description: The requested action. Copy restores one disk into a new claim.
                        target:
                          type: string
                          minLength: 1
                          maxLength: 63
                          description: The name of a snapshot. For Restore and Copy it can also be the number of a recovery
                            point.
                        claim:
                          description: "For Copy: the name of the new PersistentVolumeClaim."
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        disk:
                          description: "For Copy: the name of the disk."
                          type: string
                          minLength: 1
                          maxLength: 253
                        requestedBy:
                          description: The user who made the request. Absent if the request named nobody.
                          type: string
                          minLength: 1
                          maxLength: 1024
                        phase:
                          type: string
                          enum:
                            - Pending
                            - Stopping
                            - Copying
                            - Finishing
                            - Starting
                            - Succeeded
                            - Failed
                          description: "Pending: the vault is being asked, or a claim is filled. From Stopping to Starting:
                            the VM is not available."
                        since:
                          type: string
                          format: date-time
                          description: When the phase began.
                        task:
                          type: string
                          minLength: 1
                          maxLength: 128
                          description: The ID of the task.
                        result:
                          description: The result of the copy, while the VM is being started again.
                          type: object
                          properties:
                            hasFailed:
                              type: boolean
                              description: Whether the copy has failed.
                            message:
                              type: string
                              minLength: 1
                              maxLength: 1024
                              description: The progress, result or error.
                          required:
                            - hasFailed
                            - message
                        message:
                          type: string
                          minLength: 1
                          maxLength: 1024
                          description: The progress, result or error.
                        point:
                          description: The number of the target's recovery point, once it is known.
                          type: integer
                          minimum: 0
                        savedAs:
                          description: The snapshot that stores the disks as they were before the restore.
                          type: string
                          minLength: 1
                          maxLength: 63
                        isLastResort:
                          description: True if no replica had a complete copy when the restore was requested. It may then
                            overwrite lost volumes.
                          type: boolean
                      required:
                        - id
                        - action
                        - target
                        - phase
                        - since
                        - task
                        - message
                      description: The latest request.
                    restoredTask:
                      description: The task of a restore that the standby has not received yet. A replica without it does
                        not boot.
                      type: string
                      minLength: 1
                      maxLength: 128
                  description: Named recovery points, and the latest request to take, delete or restore one.
                monitoring:
                  type: object
                  properties:
                    at:
                      type: string
                      format: date-time
                      description: When these metrics were collected.
                    target:
                      description: The target of the probes; absent while no address is known.
                      type: object
                      properties:
                        network:
                          type: string
                          minLength: 1
                          maxLength: 253
                          description: The VM's network, by its name in the VirtualMachine.
                        address:
                          type: string
                          minLength: 1
                          maxLength: 45
                          description: The last known address of the VM in that network.
                      required:
                        - network
                        - address
                    probes:
                      maxItems: 8
                      type: array
                      items:
                        type: object
                        properties:
                          name:
                            type: string
                            minLength: 1
                            maxLength: 63
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            description: The name of the probe.
                          state:
                            type: string
                            enum:
                              - Met
                              - Slow
                              - Failing
                              - Unknown
                            description: "Met: responds in time. Slow: responds too late. Failing: responds incorrectly or not
                              at all. Unknown: not measured."
                          latencyMs:
                            description: The mean time of the last requests, in milliseconds.
                            type: number
                            minimum: 0
                          healthyMs:
                            description: The same in the last healthy window; absent if there was none.
                            type: number
                            minimum: 0
                          withinPercent:
                            description: The percentage of recent requests that met the SLO.
                            type: number
                            minimum: 0
                            maximum: 100
                          roundTripsCount:
                            description: The round trips of one request. In FaultTolerant each of them waits for a checkpoint.
                            type: integer
                            minimum: 0
                          trouble:
                            description: Why the probe fails or is not measured, with the fix.
                            type: string
                            minLength: 1
                            maxLength: 512
                          certificateExpiresAt:
                            description: When the service's TLS certificate expires.
                            type: string
                            format: date-time
                          warning:
                            description: Why clients may fail although the probe succeeds, with the fix.
                            type: string
                            minLength: 1
                            maxLength: 512
                        required:
                          - name
                          - state
                      x-kubernetes-list-type: atomic
                      description: The result of each probe.
                    slowdown:
                      description: The current or most recent slowdown; absent if there was none.
                      type: object
                      properties:
                        probe:
                          type: string
                          minLength: 1
                          maxLength: 63
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          description: The probe that is slowed down most.
                        since:
                          type: string
                          format: date-time
                          description: When the slowdown began.
                        until:
                          description: When it ended; absent while it lasts.
                          type: string
                          format: date-time
                        latencyMs:
                          type: number
                          minimum: 0
                          description: The mean time of a request, in milliseconds.
                        healthyMs:
                          description: "The same in the last healthy window. Absent if there was none: then shares are parts
                            of the whole time."
                          type: number
                          minimum: 0
                        causes:
                          maxItems: 2
                          type: array
                          items:
                            type: string
                            enum:
                              - ClientLink
                              - Dependency
                              - GuestLoad
                              - GuestMemory
                              - ProcessorLimit
                              - NodeProcessor
                              - Engine
                              - Disk
                              - StandbyDisk
                              - ReplicationLink
                              - Resync
                          x-kubernetes-list-type: atomic
                          description: "The layer that explains it, or two together; empty: unknown."
                        shares:
                          maxItems: 11
                          type: array
                          items:
                            type: object
                            properties:
                              layer:
                                type: string
                                enum:
                                  - ClientLink
                                  - Dependency
                                  - GuestLoad
                                  - GuestMemory
                                  - ProcessorLimit
                                  - NodeProcessor
                                  - Engine
                                  - Disk
                                  - StandbyDisk
                                  - ReplicationLink
                                  - Resync
                                description: The source of the latency.
                              ms:
                                type: number
                                minimum: 0
                                description: The layer's part of the extra time, in milliseconds.
                              subject:
                                description: "The affected resource, such as: volume orders-data on node-a."
                                type: string
                                minLength: 1
                                maxLength: 512
                            required:
                              - layer
                              - ms
                          x-kubernetes-list-type: atomic
                          description: What each layer explains, the largest part first.
                        unexplainedMs:
                          type: number
                          minimum: 0
                          description: What no layer explains, in milliseconds.
                        unmeasured:
                          description: Layers whose metrics are missing.
                          maxItems: 11
                          type: array
                          items:
                            type: string
                            enum:
                              - ClientLink
                              - Dependency
                              - GuestLoad
                              - GuestMemory
                              - ProcessorLimit
                              - NodeProcessor
                              - Engine
                              - Disk
                              - StandbyDisk
                              - ReplicationLink
                              - Resync
                          x-kubernetes-list-type: set
                        says:
                          type: string
                          minLength: 1
                          maxLength: 1024
                          description: A human-readable diagnosis.
                        changes:
                          description: What changed within a minute of the onset. These are facts, not causes.
                          maxItems: 4
                          type: array
                          items:
                            type: string
                            minLength: 1
                            maxLength: 256
                          x-kubernetes-list-type: atomic
                        remedy:
                          description: The recommended fix.
                          type: object
                          properties:
                            says:
                              type: string
                              minLength: 1
                              maxLength: 512
                              description: The recommended action, or why the obvious one would not help.
                            command:
                              description: The command that does it.
                              type: string
                              minLength: 1
                              maxLength: 512
                          required:
                            - says
                      required:
                        - probe
                        - since
                        - latencyMs
                        - causes
                        - shares
                        - unexplainedMs
                        - says
                    dependencies:
                      description: The state of each entry of dependsOn.
                      maxItems: 8
                      type: array
                      items:
                        type: object
                        properties:
                          kind:
                            type: string
                            enum:
                              - ProtectedVM
                              - Service
                            description: The kind of the object.
                          name:
                            type: string
                            minLength: 1
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            description: Its name.
                          state:
                            type: string
                            enum:
                              - Met
                              - Slow
                              - Failing
                              - Unknown
                            description: The state of the dependency.
                          latencyMs:
                            description: The mean time of its last requests, in milliseconds.
                            type: number
                            minimum: 0
                          trouble:
                            description: Why it fails or is not measured, with the fix.
                            type: string
                            minLength: 1
                            maxLength: 512
                        required:
                          - kind
                          - name
                          - state
                      x-kubernetes-list-type: atomic
                    usage:
                      description: Daily resource usage, the latest day first; kubectl twinrun advise reads it.
                      maxItems: 64
                      type: array
                      items:
                        type: object
                        properties:
                          day:
                            type: string
                            minLength: 1
                            maxLength: 10
                            description: The day in UTC, such as 2026-01-31.
                          minutesCount:
                            type: integer
                            minimum: 0
                            description: For how many minutes of the day the VM was measured.
                          vcpusCount:
                            type: integer
                            minimum: 0
                            description: The number of vCPUs.
                          limitCores:
                            description: The VM's CPU limit, in cores; absent without a limit.
                            type: number
                            minimum: 0
                          busiestHourVcpus:
                            type: number
                            minimum: 0
                            description: The 99th percentile of vCPU demand in the VM's busiest hour.
                          busySeconds:
                            type: integer
                            minimum: 0
                            description: The total run time of all vCPUs.
                          throttledSeconds:
                            type: integer
                            minimum: 0
                            description: How long the VM was throttled by its CPU limit.
                          slowdowns:
                            description: The slowdowns of the day by their causes.
                            maxItems: 11
                            type: array
                            items:
                              type: object
                              properties:
                                layer:
                                  type: string
                                  enum:
                                    - ClientLink
                                    - Dependency
                                    - GuestLoad
                                    - GuestMemory
                                    - ProcessorLimit
                                    - NodeProcessor
                                    - Engine
                                    - Disk
                                    - StandbyDisk
                                    - ReplicationLink
                                    - Resync
                                  description: The cause.
                                count:
                                  type: integer
                                  minimum: 0
                                  description: How many slowdowns it caused.
                              required:
                                - layer
                                - count
                            x-kubernetes-list-type: map
                            x-kubernetes-list-map-keys:
                              - layer
                          heldOverObjectiveMinutes:
                            description: The minutes in which an SLO was missed only because of output buffering.
                            type: integer
                            minimum: 0
                        required:
                          - day
                          - minutesCount
                          - vcpusCount
                          - busiestHourVcpus
                          - busySeconds
                          - throttledSeconds
                      x-kubernetes-list-type: map
                      x-kubernetes-list-map-keys:
                        - day
                  required:
                    - at
                    - probes
                  description: The results of spec.monitoring, updated at most every ten seconds; absent without
                    probes.
              description: The observed state of the VM.
              default:
                observedGeneration: 0
