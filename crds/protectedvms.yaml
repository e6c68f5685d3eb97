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
          description: Whether the guest would survive the loss of either side.
          jsonPath: .status.conditions[?(@.type=="Ready")].status
        - name: Reason
          type: string
          description: Why the guest is ready or not.
          jsonPath: .status.conditions[?(@.type=="Ready")].reason
        - name: Primary
          type: string
          description: Node that runs the guest.
          jsonPath: .status.primary.node
        - name: Standby
          type: string
          description: Node that can take over.
          jsonPath: .status.standby.node
        - name: Age
          type: date
          description: Time since the object was made.
          jsonPath: .metadata.creationTimestamp
        - name: In-Sync
          type: string
          description: Whether the standby has every acknowledged checkpoint.
          jsonPath: .status.conditions[?(@.type=="InSync")].status
          priority: 1
        - name: Term
          type: integer
          description: How often the guest has changed its owner.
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
          description: Time since the newest recovery point that the vault has told of.
          jsonPath: .status.disasterRecovery.newestPoint
          priority: 1
        - name: Objective-Met
          type: string
          description: Whether the guest's services answer their probes in time.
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
                  description: "The level of availability; it may change while the guest runs. FaultTolerant: clients
                    of the guest do not notice the loss of a host. HighAvailability: after the loss
                    of a host the guest boots on the other node, with every write that was reported
                    to it as done; planned work moves it live."
                virtualMachineTemplate:
                  description: A guest that exists only under protection, described like a VirtualMachine. After the
                    first start of the guest the template can change only while the guest is shut
                    down, and its volumes cannot change.
                  type: object
                  properties:
                    spec:
                      type: object
                      properties:
                        dataVolumeTemplates:
                          default: []
                          description: Volumes that are made for the guest. They are filled on the first side; the other side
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
                                  description: Processors, memory and devices.
                                livenessProbe:
                                  description: Not supported; must be omitted.
                                  type: object
                                  x-kubernetes-preserve-unknown-fields: true
                              required:
                                - domain
                              x-kubernetes-preserve-unknown-fields: true
                              x-kubernetes-validations:
                                - rule: "!has(self.livenessProbe)"
                                  message: "must be left out: both sides start paused, and KubeVirt refuses that together with a
                                    liveness probe"
                                  fieldPath: .livenessProbe
                              description: The spec of a VirtualMachineInstance.
                          required:
                            - spec
                          description: The VirtualMachineInstance. It is made twice, once for each side.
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
                      message: "cannot change: make a ProtectedVM for the other VirtualMachine"
                  description: An existing VirtualMachine to protect.
                recoverFrom:
                  type: object
                  properties:
                    guest:
                      type: string
                      minLength: 1
                      maxLength: 253
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?(\/[a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$
                      description: "The guest as the vault knows it: NAMESPACE/NAME of its ProtectedVM."
                    uid:
                      description: The uid by which the vault knows the guest; required if the vault has several of that
                        name.
                      type: string
                      minLength: 1
                      maxLength: 253
                    at:
                      default: Latest
                      description: "Which recovery point: Latest, a time (the last point before it), or the number of a
                        point. Latest passes over points whose test has failed."
                      type: string
                      minLength: 1
                      maxLength: 64
                      pattern: ^(Latest|[1-9]\d{0,8}|\d{4}-\d\d-\d\dT\d\d:\d\d(:\d\d([.]\d{1,9})?)?(Z|[-+]\d\d:\d\d))$
                    use:
                      type: string
                      enum:
                        - Test
                        - Takeover
                      description: "Test: the guest boots in a network that leads nowhere, is not protected, and goes with
                        the ProtectedVM. Takeover: the guest runs here from now on and is protected;
                        its former site stands still when it comes back."
                    source:
                      description: "How its former site is, for a takeover. Lost (default): what the guest wrote after the
                        point is not in it. Running: the disks are filled while the guest runs
                        there; then it stands still, and what it has written meanwhile follows."
                      type: string
                      enum:
                        - Lost
                        - Running
                    reason:
                      description: Why it is done. The vault records the reason of a takeover. Another reason repeats a
                        test.
                      type: string
                      minLength: 1
                      maxLength: 1024
                  required:
                    - guest
                    - use
                  x-kubernetes-validations:
                    - rule: self.use != 'Takeover' || has(self.reason)
                      message: must say why the guest is to run here
                      fieldPath: .reason
                    - rule: oldSelf.use != 'Takeover' || self == oldSelf || (!has(oldSelf.uid) && self.use == oldSelf.use
                        && self.guest == oldSelf.guest && self.at == oldSelf.at && has(self.reason)
                        && self.reason == oldSelf.reason && has(self.source) == has(oldSelf.source)
                        && (!has(self.source) || self.source == oldSelf.source))
                      message: "cannot change after a takeover was asked for: delete the ProtectedVM and make another"
                  description: A recovery point of the vault of this site, from which the guest is made.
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
                      description: The names of the two nodes. The guest starts on the first.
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
                      description: "A SplitSitePair: each of its two sites gets one side of the guest. A lost side is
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
                      description: Labels of other ProtectedVMs of the namespace. This guest shares no node with a guest
                        that has all of these labels, no matter which of the two is made first. For
                        replicas that must not be lost together.
                  x-kubernetes-validations:
                    - rule: "[has(self.nodes), has(self.nodeSelector), has(self.splitSitePairRef)].filter(given,
                        given).size() == 1"
                      message: must hold exactly one of nodes, nodeSelector and splitSitePairRef
                  description: Where the two sides of the guest may be.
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
                      description: Volumes of the side on which the guest is started.
                      default:
                        accessModes:
                          - ReadWriteOnce
                        sizePolicy: Capacity
                      type: object
                      properties:
                        storageClassName:
                          description: "The storage class of volumes that are made for this side. Default: the class in the
                            template, else that of the cluster."
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        accessModes:
                          default:
                            - ReadWriteOnce
                          description: The access modes of volumes that are made for this side. Each side has its own volumes,
                            so ReadWriteOnce is enough.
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
                      description: Volumes of the other side.
                      default:
                        accessModes:
                          - ReadWriteOnce
                        sizePolicy: Capacity
                      type: object
                      properties:
                        storageClassName:
                          description: "The storage class of volumes that are made for this side. Default: the class in the
                            template, else that of the cluster."
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        accessModes:
                          default:
                            - ReadWriteOnce
                          description: The access modes of volumes that are made for this side. Each side has its own volumes,
                            so ReadWriteOnce is enough.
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
                  description: How volumes of the two sides are made. Volumes that exist already are not changed.
                checkpoint:
                  default:
                    maxAddedLatencyMs: 50
                    minIntervalMs: 5
                    maxIntervalMs: 1000
                  type: object
                  properties:
                    maxAddedLatencyMs:
                      default: 50
                      description: The most that protection may add to the latency of the guest's answers, in
                        milliseconds. If more would be needed, the guest is slowed down; if that is
                        not enough, the condition LatencyWithinBound is False.
                      type: integer
                      minimum: 1
                      maximum: 60000
                    minIntervalMs:
                      default: 5
                      description: "The shortest time between two checkpoints, in milliseconds: a busy guest gets at least
                        this long to run."
                      type: integer
                      minimum: 1
                      maximum: 60000
                    maxIntervalMs:
                      default: 1000
                      description: "The longest time between two checkpoints, in milliseconds: an idle guest has a
                        checkpoint this often."
                      type: integer
                      minimum: 1
                      maximum: 60000
                    resyncMiBPerSecond:
                      description: "The most that a copy to a standby that is not in sync may use of the links, in MiB per
                        second. Default: no limit. While the guest writes to its disks, the copy
                        works for half of the time at most."
                      type: integer
                      minimum: 1
                      maximum: 100000
                    maxSlowdownPercent:
                      description: "How much a guest may be slowed down when it changes its memory faster than the standby
                        takes the changes, in percent of its time. Default: 50. If that is not
                        enough, the guest runs on unprotected, and the reason of the condition
                        InSync is NotConverging."
                      type: integer
                      minimum: 0
                      maximum: 95
                    verifyEvery:
                      description: "How often memory and disks of the standby are compared with those of the guest while
                        the guest runs, such as 24h or 7d. Differences are copied again and recorded
                        as a fault. Default: only on request (kubectl twinrun verify)."
                      type: string
                      minLength: 1
                      maxLength: 16
                      pattern: ^([1-9][0-9]*[mhd])+$
                  x-kubernetes-validations:
                    - rule: self.minIntervalMs <= self.maxIntervalMs
                      message: must not be greater than maxIntervalMs
                      fieldPath: .minIntervalMs
                  description: How often the state of the guest is sent to the standby, and with what limits.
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
                      description: "The silence on every link, in milliseconds, after which the other side counts as lost.
                        Default: 500 in FaultTolerant, 2000 in HighAvailability."
                    reprotect:
                      default: Automatic
                      description: "What happens after the loss of a side. Automatic: a new side is made as soon as the
                        placement has a node for it. Manual: the guest runs unprotected until this
                        field is Automatic."
                      type: string
                      enum:
                        - Automatic
                        - Manual
                    isolateAfterFaults:
                      default: 3
                      description: "How often a component of a side may fail within an hour. Then it is isolated: it is
                        not used for a new copy of the guest until a person clears it (kubectl
                        twinrun faults clear)."
                      type: integer
                      minimum: 2
                      maximum: 16
                    group:
                      description: The name of a group. All guests of a group in the namespace have their sides on the
                        same two nodes, and run on the same node. When one guest changes sides,
                        after a fault or as planned, the others follow it live. After the loss of
                        its node the group goes on from states that fit together.
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                  description: How the loss of a side is noticed and repaired.
                start:
                  default:
                    order: 0
                    waitSeconds: 300
                  type: object
                  properties:
                    order:
                      default: 0
                      description: "The order in which guests of the namespace boot after both of their nodes lost power:
                        lower numbers first, equal numbers together."
                      type: integer
                      minimum: 0
                      maximum: 1000
                    waitSeconds:
                      default: 300
                      description: The longest time in seconds that the guest waits for guests with a lower order. A guest
                        counts as started when it runs and, if it has a readiness probe, is ready.
                      type: integer
                      minimum: 0
                      maximum: 3600
                  description: When the guest starts relative to other guests. A takeover never waits.
                liveProtection:
                  type: object
                  properties:
                    maxPauseMs:
                      default: 300
                      description: The longest time in milliseconds that sending the rest of the memory may take while the
                        guest stands still for the switch. A guest that changes much memory needs
                        more.
                      type: integer
                      minimum: 10
                      maximum: 60000
                  description: "How a VirtualMachine that runs is brought under protection without a restart: it
                    migrates to the second node."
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
                      description: The DRPolicy that says where recovery points of the guest go, and how often.
                  required:
                    - policyRef
                  description: Recovery points at a far site, from which the guest can be started after the loss of
                    this site.
                monitoring:
                  type: object
                  properties:
                    probes:
                      description: Requests that are sent to the guest from another node, each once a second.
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
                            description: The name of the probe in status, metrics and notices.
                          port:
                            type: integer
                            minimum: 1
                            maximum: 65535
                            description: The TCP port of the guest.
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
                                description: "A text that the line of the server must contain. Default: any line is right."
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
                                description: "A text that the line of the server must contain. Default: any line is right."
                                type: string
                                minLength: 1
                                maxLength: 256
                          http:
                            description: Asks for a page.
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
                                description: "The status of a right answer. Default: any from 200 to 399."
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
                            description: Asks for a page over TLS.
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
                                description: "The status of a right answer. Default: any from 200 to 399."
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
                                description: The statement. Only a statement that writes makes the probe feel the guest's disk.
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
                          reconnect:
                            default: false
                            description: Whether each request opens a connection, as some clients do. Otherwise the connection
                              is kept open.
                            type: boolean
                          objective:
                            description: What users are promised. Without it, the probe is slow when it takes much longer than
                              it usually does.
                            type: object
                            properties:
                              latencyMs:
                                type: integer
                                minimum: 1
                                maximum: 10000
                                description: How soon a request has to be answered, in milliseconds.
                              percent:
                                default: 99
                                description: How many of a hundred requests have to be answered so soon.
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
                              has(self.redis)].filter(given, given).size() <= 1"
                            message: must hold at most one of tcp, tls, http, https, postgres, redis
                      x-kubernetes-list-type: map
                      x-kubernetes-list-map-keys:
                        - name
                    dependsOn:
                      description: What the guest asks in order to answer. A slowdown that comes from there is put down to
                        its cause there.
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
                      description: How the prober reaches the guest.
                      type: object
                      properties:
                        name:
                          description: "The guest's network on which it is probed, by its name in the VirtualMachine. Default:
                            the first."
                          type: string
                          minLength: 1
                          maxLength: 63
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        attachment:
                          description: "A NetworkAttachmentDefinition of this namespace that gives the prober an address in
                            that network. Default: the one that the guest uses."
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    notify:
                      description: "Labels for the watchdog's notices about this guest, by which Alertmanager chooses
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
                  description: Probes of the guest's services. When one gets slow, Twinrun says which layer the time
                    is lost in.
              required:
                - mode
                - placement
              x-kubernetes-validations:
                - rule: "has(self.recoverFrom) ? !has(self.virtualMachineRef) : has(self.virtualMachineTemplate) !=
                    has(self.virtualMachineRef)"
                  message: must hold either virtualMachineTemplate or virtualMachineRef or recoverFrom (beside which a
                    virtualMachineTemplate may change the machine)
                - rule: has(self.virtualMachineRef) == has(oldSelf.virtualMachineRef) && has(self.recoverFrom) ==
                    has(oldSelf.recoverFrom)
                  message: "cannot change between virtualMachineTemplate, virtualMachineRef and recoverFrom: make
                    another ProtectedVM"
              description: What is protected, where, and how well.
            status:
              type: object
              properties:
                observedGeneration:
                  description: The metadata.generation that this status is about.
                  type: integer
                  minimum: 0
                conditions:
                  description: "What there is to know: Ready, Reconciling, Stalled, InSync, QuorumReachable,
                    LatencyWithinBound, DisksHealthy, LinksHealthy, ComponentsHealthy, PlacementMet,
                    RecoveryPointFresh, ObjectiveMet, Running."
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
                        description: What the condition is about.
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
                        description: The reason, for programs.
                      message:
                        type: string
                        maxLength: 32768
                        description: The reason, for people, with the remedy if there is one.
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
                  description: The name of the guest for agents, engines and the quorum, and the name of its
                    GuestPair.
                  type: string
                  minLength: 1
                  maxLength: 63
                  pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                term:
                  description: How often the guest has changed its owner in the quorum's record; every change of sides
                    adds one.
                  type: integer
                  minimum: 0
                quorum:
                  description: The quorum that has the guest's record, as its SplitSitePair named it when the guest
                    was made. Absent if that is the quorum of the installation.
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
                      description: Replicas of the quorum that the guest began with.
                    alternate:
                      description: Replicas of a second quorum with its own store. The guest's record may be moved there.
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
                      description: Which of the two quorums should decide. The guest's record says which one does; the
                        agents move the record while they reach both quorums.
                  required:
                    - preferred
                    - inForce
                primary:
                  description: The side that runs the guest.
                  type: object
                  properties:
                    node:
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: The node of this side.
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
                      description: The VirtualMachineInstance of this side.
                  required:
                    - node
                    - vmi
                guestState:
                  type: string
                  enum:
                    - Paused
                    - Asleep
                  description: "Why the guest stands still on the side that runs it: a person paused it, or it sleeps.
                    Absent while the guest works."
                standby:
                  description: The side that can take over; absent while there is none.
                  type: object
                  properties:
                    node:
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: The node of this side.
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
                      description: The VirtualMachineInstance of this side.
                    lagMs:
                      description: The age in milliseconds of the newest state that the standby has acknowledged; absent
                        while that is unknown.
                      type: number
                      minimum: 0
                  required:
                    - node
                    - vmi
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
                  description: Figures of the last checkpoints, written every ten seconds at most.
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
                      description: How long the guest stands still at a checkpoint.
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
                      description: How long packets of the guest are held back.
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
                  description: The guest's disks.
                  maxItems: 64
                  type: array
                  items:
                    type: object
                    properties:
                      name:
                        type: string
                        minLength: 1
                        maxLength: 253
                        description: The name of the disk in the guest's spec.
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
                  description: The copy to the standby that is under way; absent while there is none.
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
                      description: How many bytes the standby still lacks.
                    secondsLeft:
                      description: How long the rest will take at the present pace; absent while that is unknown.
                      type: integer
                      minimum: 0
                  required:
                    - percent
                    - leftBytes
                verification:
                  description: Whether memory and disks of the standby are equal to those of the guest, compared by
                    hashes; absent if they were never compared.
                  type: object
                  properties:
                    percent:
                      description: The progress of the comparison under way, in percent; absent while there is none.
                      type: number
                      minimum: 0
                      maximum: 100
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
                            no memory of the guest.
                        differingBytes:
                          type: integer
                          minimum: 0
                          description: How many bytes differed at the standby. They were copied again.
                        leftBytes:
                          type: integer
                          minimum: 0
                          description: How many of these bytes still differed after they were copied again.
                        unknownBytes:
                          type: integer
                          minimum: 0
                          description: How many bytes could not be compared, because the guest wrote there all the time.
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
                          description: Why, with the remedy.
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
                  description: The last change of sides that was not planned.
                  type: object
                  properties:
                    cause:
                      type: string
                      minLength: 1
                      maxLength: 1024
                      description: What had failed, as seen by the side that took over.
                    at:
                      type: string
                      format: date-time
                      description: When the guest went on.
                    durationMs:
                      description: How long the guest stood still, in milliseconds; absent if it could not be measured.
                      type: integer
                      minimum: 0
                    epoch:
                      type: integer
                      minimum: 0
                      description: The checkpoint from which the guest went on.
                  required:
                    - cause
                    - at
                    - epoch
                history:
                  description: "Which node ran the guest when, and whether the guest was protected: the latest change
                    first."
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
                        description: The node that ran the guest from then on; absent if none did.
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
                        description: Whether the guest would have survived the loss of either node.
                      says:
                        type: string
                        minLength: 1
                        maxLength: 256
                        description: What had happened.
                      by:
                        description: The user who had asked for it, for an override of the quorum or the maintenance of a
                          node.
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
                      description: The node on which the guests of the group run, or to which they are moving.
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    members:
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
                            description: The node that runs the guest; absent while no node does.
                            type: string
                            minLength: 1
                            maxLength: 63
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        required:
                          - name
                      x-kubernetes-list-type: map
                      x-kubernetes-list-map-keys:
                        - name
                      description: The guests of the group that have their nodes already, the oldest first.
                  required:
                    - name
                    - members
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
                      description: "Preparing: the second node is made ready. Disks, Memory: these are copied while the
                        guest runs. Switch: the guest stands still and changes its node. Moved: it
                        runs under Twinrun. Refused: it runs as before, unprotected."
                    sourceNode:
                      description: The node on which the guest ran when the migration began.
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    targetNode:
                      description: The node to which the guest migrates.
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
                      description: How long the rest will take; absent while that is unknown.
                      type: integer
                      minimum: 0
                    pauseMs:
                      description: "With Moved: how long the guest stood still, in milliseconds; absent if it could not be
                        measured."
                      type: integer
                      minimum: 0
                    neededPauseMs:
                      description: "With MemoryTooBusy: a value of spec.liveProtection.maxPauseMs with which the guest
                        could have moved."
                      type: integer
                      minimum: 0
                    reason:
                      description: "With Refused: why the guest cannot be protected without a restart."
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
                      description: What is waited for, or why the guest stayed.
                      type: string
                      minLength: 1
                      maxLength: 2048
                    since:
                      description: When this phase began.
                      type: string
                      format: date-time
                    instanceUid:
                      description: The uid of the VirtualMachineInstance that this is about.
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
                  description: The protection of a VirtualMachine that ran already; absent if the guest was started
                    under protection.
                recovery:
                  type: object
                  properties:
                    request:
                      type: string
                      minLength: 1
                      maxLength: 2048
                      description: What was asked for; if spec.recoverFrom says something else, the recovery begins anew.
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
                      description: The guest, as the vault knows it.
                    uid:
                      type: string
                      minLength: 1
                      maxLength: 253
                      description: The uid of the guest.
                    site:
                      type: string
                      minLength: 1
                      maxLength: 253
                      description: The site that the guest comes from.
                    point:
                      type: integer
                      minimum: 0
                      description: The number of the recovery point.
                    at:
                      type: string
                      format: date-time
                      description: The moment that the point shows.
                    copiedPoint:
                      description: The point that the disks were filled from while the guest still ran at its former site.
                      type: integer
                      minimum: 0
                    generation:
                      description: How often the guest was taken over by another site, this takeover included. Absent for
                        a test.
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
                            description: How much of the disk is there.
                        required:
                          - name
                          - claim
                          - bytes
                          - filledBytes
                      x-kubernetes-list-type: map
                      x-kubernetes-list-map-keys:
                        - name
                      description: The guest's disks.
                    completedAt:
                      description: When the disks were filled and the VirtualMachine was made.
                      type: string
                      format: date-time
                    test:
                      description: How the test ended.
                      type: object
                      properties:
                        result:
                          type: string
                          enum:
                            - Passed
                            - Unproven
                            - Failed
                          description: "Passed: the readiness probe or the agent in the guest has answered. Unproven: the
                            guest runs, and has neither."
                        message:
                          type: string
                          minLength: 1
                          maxLength: 4096
                          description: What was seen.
                        at:
                          type: string
                          format: date-time
                          description: When it was seen.
                        durationSeconds:
                          description: How long the guest of the test had existed by then.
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
                          description: What the vault calls this return.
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
                          description: "Asked: the vault has not agreed yet. Sending: the vault gets what the guest has
                            written here. Copying: the former site gets it, while the guest runs on.
                            Stopping: the guest stands still and sends the rest. Finishing: the
                            former site gets the rest. Returned: the guest belongs to that site
                            again. CalledOff: the guest stays here. Overtaken: the ProtectedVM is
                            being deleted, and the guest was started elsewhere during the return."
                        message:
                          type: string
                          minLength: 1
                          maxLength: 2048
                          description: The phase in words.
                        obstacle:
                          description: What the return waits for, with the remedy.
                          type: string
                          minLength: 1
                          maxLength: 2048
                        since:
                          type: string
                          format: date-time
                          description: When the return was asked for.
                        vault:
                          description: Where the guest's nodes reach the vault; absent until the vault has agreed.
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
                          description: How much has crossed the line to the former site.
                          type: integer
                          minimum: 0
                      required:
                        - id
                        - phase
                        - message
                        - since
                      description: The guest's return to its former site, which the annotation twinrun.dev/return asks
                        for.
                  required:
                    - request
                    - use
                    - guest
                    - uid
                    - site
                    - point
                    - at
                    - disks
                  description: The recovery point that the guest was made from, and how far that is.
                faults:
                  description: "Components of the guest's sides that failed: those out of service first, then the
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
                        description: How it failed, for programs.
                      message:
                        type: string
                        minLength: 1
                        maxLength: 1024
                        description: What was seen, for people.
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
                        description: What Twinrun does about it.
                      remedy:
                        type: string
                        minLength: 1
                        maxLength: 1024
                        description: What a person should do.
                      state:
                        type: string
                        enum:
                          - Isolated
                          - OutOfService
                          - InService
                        description: "OutOfService: the component does not work. InService: it works again. Isolated: it
                          failed again and again, and is not used for a new copy of the guest until
                          a person clears it (kubectl twinrun faults clear)."
                      clearedAt:
                        description: When a person last cleared the component; earlier faults do not count any more.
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
                  description: Parts of the hardware of the guest's nodes that are not well; absent while there are
                    none.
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
                        description: What is wrong, for programs.
                      predictsLoss:
                        type: boolean
                        description: Whether the fault predicts the loss of the node or of its data. If not, it only needs a
                          person.
                      message:
                        type: string
                        minLength: 1
                        maxLength: 1024
                        description: What was seen, for people.
                      since:
                        type: string
                        format: date-time
                        description: When the fault began.
                      remedy:
                        type: string
                        minLength: 1
                        maxLength: 1024
                        description: What a person should do.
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
                      description: How old the newest point may become, in seconds.
                    newestPoint:
                      description: The moment that the newest point shows; absent while there is none.
                      type: string
                      format: date-time
                    ageSeconds:
                      description: The age of the newest point when it was last reported, which is about once a minute.
                      type: integer
                      minimum: 0
                    backlogBytes:
                      description: How much the vault lacks.
                      type: integer
                      minimum: 0
                    notFrozen:
                      type: object
                      properties:
                        at:
                          type: string
                          format: date-time
                          description: When the recovery point was made.
                        message:
                          type: string
                          minLength: 1
                          maxLength: 1024
                          description: The reason, for people.
                      required:
                        - at
                        - message
                      description: Why the last recovery point that was to show frozen file systems does not. Absent if it
                        does, and with consistency Crash.
                    notTogether:
                      type: object
                      properties:
                        at:
                          type: string
                          format: date-time
                          description: When the recovery point was made.
                        message:
                          type: string
                          minLength: 1
                          maxLength: 1024
                          description: The reason, for people.
                      required:
                        - at
                        - message
                      description: Why the last recovery point does not show the same moment as those of the other guests
                        in the failover group. Absent if it does, and without a group.
                    lastTest:
                      description: The vault's last test of a point of the guest; absent before the first one.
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
                      description: The points, the youngest first. Of more than 64, the newest 32 and a sample of the
                        older ones.
                      maxItems: 64
                      type: array
                      items:
                        type: object
                        properties:
                          number:
                            type: integer
                            minimum: 0
                            description: The number of the point; it counts up for each guest.
                          at:
                            type: string
                            format: date-time
                            description: The moment that the point shows.
                          kind:
                            type: string
                            enum:
                              - Crash
                              - Application
                            description: "Crash: the disks are as after a loss of power. Application: the guest's file systems
                              were frozen."
                          group:
                            description: Points of this group with the same time show one moment of all its guests. Absent for a
                              point of its own.
                            type: string
                            minLength: 1
                            maxLength: 317
                          bytes:
                            type: integer
                            minimum: 0
                            description: How much was sent for the point.
                          memory:
                            description: Whether the vault has the guest's memory of that moment, so that the guest can go on
                              from it.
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
                      description: "Since when lapses are recorded: the first recovery point, or the end of the oldest
                        lapse left out."
                      type: string
                      format: date-time
                    lapses:
                      description: Periods in which the newest point was older than the objective, or in which nobody
                        knows, the latest first. A period with the reason NotRunning, NotReported,
                        NotObserved or Superseded counts neither as kept nor as missed.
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
                  description: The recovery points of the guest; absent without spec.disasterRecovery.
                monitoring:
                  type: object
                  properties:
                    at:
                      type: string
                      format: date-time
                      description: When these figures were taken.
                    target:
                      description: Where the probes go; absent while no address is known.
                      type: object
                      properties:
                        network:
                          type: string
                          minLength: 1
                          maxLength: 253
                          description: The guest's network, by its name in the VirtualMachine.
                        address:
                          type: string
                          minLength: 1
                          maxLength: 45
                          description: The last known address of the guest in that network.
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
                            description: "Met: it answers in time. Slow: too late. Failing: wrongly or not at all. Unknown: not
                              measured."
                          latencyMs:
                            description: The mean time of the last requests, in milliseconds.
                            type: number
                            minimum: 0
                          healthyMs:
                            description: The same in the last healthy window; absent if there was none.
                            type: number
                            minimum: 0
                          withinPercent:
                            description: How many of the recent requests met the objective, in percent.
                            type: number
                            minimum: 0
                            maximum: 100
                          roundTripsCount:
                            description: The round trips of one request. In FaultTolerant each of them waits for a checkpoint.
                            type: integer
                            minimum: 0
                          trouble:
                            description: Why the probe fails or is not measured, with the remedy.
                            type: string
                            minLength: 1
                            maxLength: 512
                        required:
                          - name
                          - state
                      x-kubernetes-list-type: map
                      x-kubernetes-list-map-keys:
                        - name
                      description: How each probe is answered.
                    slowdown:
                      description: The slowdown that lasts, or else the last one; absent if there was none.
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
                                description: Where the time is lost.
                              ms:
                                type: number
                                minimum: 0
                                description: The layer's part of the extra time, in milliseconds.
                              subject:
                                description: "Which one it is, such as: volume orders-data on node-a."
                                type: string
                                minLength: 1
                                maxLength: 512
                            required:
                              - layer
                              - ms
                          x-kubernetes-list-type: map
                          x-kubernetes-list-map-keys:
                            - layer
                          description: What each layer explains, the largest part first.
                        unexplainedMs:
                          type: number
                          minimum: 0
                          description: What no layer explains, in milliseconds.
                        unmeasured:
                          description: Layers whose figures are missing.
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
                          description: The finding in sentences.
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
                          description: What to do.
                          type: object
                          properties:
                            says:
                              type: string
                              minLength: 1
                              maxLength: 512
                              description: What helps, or why the obvious does not.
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
                      description: What dependsOn names.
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
                            description: What sort of object it is.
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
                            description: How it answers.
                          latencyMs:
                            description: The mean time of its last requests, in milliseconds.
                            type: number
                            minimum: 0
                          trouble:
                            description: Why it fails or is not measured, with the remedy.
                            type: string
                            minLength: 1
                            maxLength: 512
                        required:
                          - kind
                          - name
                          - state
                      x-kubernetes-list-type: atomic
                    usage:
                      description: What the guest has used, the latest day first; kubectl twinrun advise reads it.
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
                            description: For how many minutes of the day the guest was measured.
                          vcpusCount:
                            type: integer
                            minimum: 0
                            description: The guest's virtual processors.
                          limitCores:
                            description: How many processors the guest's own limit allows; absent without a limit.
                            type: number
                            minimum: 0
                          busiestHourVcpus:
                            type: number
                            minimum: 0
                            description: How many virtual processors the guest wanted in its busiest hour, 99th percentile.
                          busySeconds:
                            type: integer
                            minimum: 0
                            description: How long its virtual processors ran, together.
                          throttledSeconds:
                            type: integer
                            minimum: 0
                            description: How long the guest waited because its own limit was used up.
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
                            description: For how many minutes an objective was missed that would have been met had no output
                              been held.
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
                  description: What the probes of spec.monitoring found, written every ten seconds at most; absent
                    without probes.
              description: The state of the guest and what Twinrun did about it.
