# Generated from src/api by make generate: change it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: guestpairs.twinrun.dev
spec:
  group: twinrun.dev
  scope: Namespaced
  names:
    kind: GuestPair
    listKind: GuestPairList
    plural: guestpairs
    singular: guestpair
    shortNames:
      - gpair
    categories:
      - twinrun
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - name: Guest
          type: string
          description: Name of the VM.
          jsonPath: .spec.guest
        - name: Primary
          type: string
          description: Node that runs the VM.
          jsonPath: .status.sides[?(@.role=="primary")].node
        - name: State
          type: string
          description: State of the primary.
          jsonPath: .status.sides[?(@.role=="primary")].state
        - name: Term
          type: integer
          description: Term of the primary.
          jsonPath: .status.sides[?(@.role=="primary")].term
        - name: Standby
          type: string
          description: Node that can take over.
          jsonPath: .status.sides[?(@.role=="standby")].node
        - name: Sync
          type: number
          description: Percent of memory and disks that the standby has.
          jsonPath: .status.sides[?(@.role=="primary")].syncPercent
        - name: Age
          type: date
          description: Time since the object was created.
          jsonPath: .metadata.creationTimestamp
      schema:
        openAPIV3Schema:
          type: object
          description: The configuration for the two agents of a protected VM. Managed by Twinrun; do not edit.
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
                guest:
                  type: string
                  minLength: 1
                  maxLength: 63
                  pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                  x-kubernetes-validations:
                    - rule: "!self.endsWith('.sock')"
                      message: must not end in .sock, because it names a directory beside a socket
                    - rule: self == oldSelf
                      message: "cannot change: it names the VM's record in the quorum"
                  description: The VM's name for agents, engines and the quorum. It is unique in the cluster and never
                    reused.
                quorum:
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
                  x-kubernetes-validations:
                    - rule: self.preferred == oldSelf.preferred && (!has(oldSelf.alternate) || (has(self.alternate) &&
                        self.alternate == oldSelf.alternate))
                      message: cannot change, because it stores the VM's record; only an alternate may be added
                  description: Quorums for this VM, instead of the quorum of the installation.
                mode:
                  type: string
                  enum:
                    - FaultTolerant
                    - HighAvailability
                  description: The level of availability.
                roles:
                  type: object
                  properties:
                    term:
                      type: integer
                      minimum: 1
                      maximum: 2147483647
                      description: The term to which the roles apply; 1 for a new VM.
                    primary:
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: The node that should run the VM in that term; the other node has the standby.
                  required:
                    - term
                    - primary
                  x-kubernetes-validations:
                    - rule: self.term > oldSelf.term || self == oldSelf
                      message: must be meant for a later term than the roles before
                  description: The primary that the operator requests. The quorum's record is authoritative.
                sides:
                  minItems: 2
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
                        description: The replica's node, as named in its agent's certificate.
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
                      links:
                        minItems: 1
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
                              description: The link's name, the same on both replicas.
                            host:
                              type: string
                              minLength: 1
                              maxLength: 253
                              description: The address of this replica's node on the link.
                          required:
                            - name
                            - host
                        x-kubernetes-list-type: atomic
                        description: The replication links. The first one that works carries the data.
                      uplinks:
                        description: "The interfaces of the node over which clients reach the VM. Default: the uplinks in
                          the configuration of the agent, or else the physical ports of the VM's
                          bridges."
                        maxItems: 8
                        type: array
                        items:
                          type: string
                          minLength: 1
                          maxLength: 253
                        x-kubernetes-list-type: set
                      linkMiBPerSecond:
                        description: "The total bandwidth of the node's replication links, in MiB per second, from the
                          node's annotation. VMs that exceed their share are throttled. Default: no
                          throttling."
                        type: number
                        minimum: 0
                    required:
                      - node
                      - vmi
                      - links
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - node
                  x-kubernetes-validations:
                    - rule: size(self) != 2 || self[0].links.map(link, link.name) == self[1].links.map(link, link.name)
                      message: must have the same links on both replicas, in the same order
                  description: The two replicas of the VM. The order does not indicate which is the primary.
                intent:
                  default: Protect
                  description: "Protect: maintain both replicas. Release: end protection. The owner continues alone,
                    output is no longer buffered, and the engines exit; the owner's QEMU is not
                    affected."
                  type: string
                  enum:
                    - Protect
                    - Release
                power:
                  type: object
                  properties:
                    state:
                      type: string
                      enum:
                        - Running
                        - ShuttingDown
                        - "Off"
                      description: "ShuttingDown: the end of the primary's VMI ends the VM, instead of causing a failover.
                        Off: no engine or QEMU runs."
                    cycle:
                      type: integer
                      minimum: 0
                      description: The number of starts after a stop. A replica that ended in another cycle starts again.
                    since:
                      description: When the state was requested; absent once the VM runs.
                      type: string
                      format: date-time
                    gracePeriodSeconds:
                      description: The time in seconds that the guest OS has to shut down before it is powered off.
                      type: integer
                      minimum: 0
                    stoppedBy:
                      description: The origin of a stop that is not in the ProtectedVM's spec. It lasts until a start is
                        requested.
                      type: string
                      enum:
                        - GuestOS
                        - VirtualMachine
                    paused:
                      description: Whether it is the operator's task to resume the VM.
                      type: boolean
                    stoppedInstance:
                      description: The VMI's uid in the last accepted stop request of KubeVirt.
                      type: string
                      minLength: 1
                      maxLength: 64
                    virtualMachine:
                      description: "The last seen state of the adopted VirtualMachine. Idle: only a user's request would
                        give it a VMI."
                      type: string
                      enum:
                        - Halted
                        - Idle
                  required:
                    - state
                    - cycle
                  description: The VM's power state; absent if it was never stopped or paused.
                disks:
                  maxItems: 64
                  type: array
                  items:
                    type: string
                    minLength: 1
                    maxLength: 253
                  x-kubernetes-list-type: set
                  description: The replicated disks, by their names in the VirtualMachineInstance. In QEMU the device
                    is called ua-NAME.
                podDisks:
                  description: The disks that are in the VM's pod and not on a volume. They are converted to raw and
                    made equally large on both replicas.
                  maxItems: 64
                  type: array
                  items:
                    type: string
                    minLength: 1
                    maxLength: 253
                  x-kubernetes-list-type: set
                diskSizes:
                  maxItems: 64
                  type: array
                  items:
                    type: object
                    properties:
                      id:
                        type: string
                        minLength: 1
                        maxLength: 253
                        description: The ID of the disk.
                      bytes:
                        type: integer
                        minimum: 1
                        maximum: 70368744177664
                        description: The minimum size. It is rounded up to whole MiB.
                    required:
                      - id
                      - bytes
                  x-kubernetes-list-type: atomic
                  description: Disks to grow while the VM runs. Both replicas need the same sizes.
                port:
                  type: integer
                  minimum: 1
                  maximum: 65535
                  description: The port on which the engines of this VM listen on every link.
                checkpoint:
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
                  type: object
                  properties:
                    detectionTimeoutMs:
                      default: 500
                      type: integer
                      minimum: 50
                      maximum: 60000
                      description: "How long all links must be silent before the other replica is considered failed, in
                        milliseconds. Default: 500 in FaultTolerant, 2000 in HighAvailability. Any
                        value turns off the host probes, which detect a failed host earlier."
                    probeHosts:
                      description: If true, a failed host or link is detected before the timeout.
                      type: boolean
                  description: Failure detection settings.
                fullResync:
                  description: Any change of this value triggers a full resync.
                  type: string
                  minLength: 1
                  maxLength: 253
                verify:
                  description: Any change of this value triggers a verification of the standby.
                  type: string
                  minLength: 1
                  maxLength: 253
                recovery:
                  type: object
                  properties:
                    policy:
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: The DRPolicy. The credentials for the vault have its name in the agent's files.
                    vault:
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
                      description: Where the vault listens.
                    objectiveSeconds:
                      type: integer
                      minimum: 5
                      maximum: 86400
                      description: The RPO, in seconds.
                    bandwidth:
                      type: object
                      properties:
                        mibPerSecond:
                          description: "The limit outside of hours, in MiB per second. Default: no limit."
                          type: integer
                          minimum: 1
                          maximum: 1000000
                        hours:
                          description: Time windows with their own limit. The first match applies.
                          minItems: 1
                          maxItems: 16
                          type: array
                          items:
                            type: object
                            properties:
                              from:
                                type: string
                                minLength: 1
                                maxLength: 5
                                pattern: ^([01][0-9]|2[0-3]):[0-5][0-9]$
                                description: When the hours begin, such as 08:00, in timeZone.
                              to:
                                type: string
                                minLength: 1
                                maxLength: 5
                                pattern: ^([01][0-9]|2[0-3]):[0-5][0-9]$
                                description: When they end. If this is earlier than from, they last past midnight.
                              mibPerSecond:
                                type: integer
                                minimum: 1
                                maximum: 1000000
                                description: The limit in these hours, in MiB per second.
                            required:
                              - from
                              - to
                              - mibPerSecond
                            x-kubernetes-validations:
                              - rule: self.from != self.to
                                message: must end at another time than they begin
                                fieldPath: .to
                          x-kubernetes-list-type: atomic
                      x-kubernetes-validations:
                        - rule: has(self.mibPerSecond) || has(self.hours)
                          message: must hold mibPerSecond, hours or both
                      description: "The bandwidth limit to the vault, shared by all VMs of a node. Default: no limit."
                    timeZone:
                      description: The time zone of bandwidth.hours, from the DRPolicy.
                      type: string
                      minLength: 1
                      maxLength: 64
                    consistency:
                      description: "Application: file systems are frozen for one point per hour. From the DRPolicy.
                        Default: Crash."
                      type: string
                      enum:
                        - Crash
                        - Application
                    group:
                      description: NAMESPACE/NAME of the failover group, whose VMs have recovery points of one instant.
                      type: string
                      minLength: 1
                      maxLength: 317
                    memory:
                      type: object
                      properties:
                        everyMinutes:
                          type: integer
                          minimum: 1
                          maximum: 1440
                          description: How often a recovery point includes the VM's memory, in minutes.
                      required:
                        - everyMinutes
                      description: "Recovery points from which a VM resumes instead of booting. Only FaultTolerant VMs
                        have them, and only while their standby is in sync. Default: no memory."
                    tests:
                      type: object
                      properties:
                        everyDays:
                          type: integer
                          minimum: 1
                          maximum: 365
                          description: The days from one test of a VM to the next.
                      required:
                        - everyDays
                      description: Asks the vault to boot a point of each VM more often than its own schedule requires. A
                        vault whose scheduled tests are turned off runs none.
                    whenSuperseded:
                      default: Stop
                      description: What happens to the VM here while another site runs it, as set in the DRPolicy.
                      type: string
                      enum:
                        - Stop
                        - Alert
                    guest:
                      type: object
                      properties:
                        uid:
                          type: string
                          minLength: 1
                          maxLength: 63
                          description: The VM's ID at the vault. It stays the same if protection ends and starts again.
                        name:
                          type: string
                          minLength: 1
                          maxLength: 317
                          description: The display name, as NAMESPACE/NAME.
                        machine:
                          type: object
                          properties:
                            processors:
                              type: integer
                              minimum: 1
                              maximum: 65536
                              description: The number of vCPUs.
                            memoryMiB:
                              type: integer
                              minimum: 1
                              maximum: 2147483647
                              description: The memory size.
                            firmware:
                              type: string
                              enum:
                                - BIOS
                                - UEFI
                              description: The firmware type.
                            chipset:
                              type: string
                              enum:
                                - pc
                                - q35
                              description: The QEMU machine type.
                            disks:
                              maxItems: 64
                              type: array
                              items:
                                type: object
                                properties:
                                  id:
                                    type: string
                                    minLength: 1
                                    maxLength: 253
                                    description: The ID of the disk.
                                  bus:
                                    type: string
                                    enum:
                                      - virtio
                                      - sata
                                      - scsi
                                    description: The bus of the disk.
                                required:
                                  - id
                                  - bus
                              x-kubernetes-list-type: atomic
                              description: The VM's disks.
                            nics:
                              maxItems: 64
                              type: array
                              items:
                                type: object
                                properties:
                                  mac:
                                    type: string
                                    minLength: 1
                                    maxLength: 64
                                    description: The MAC address.
                                  model:
                                    type: string
                                    enum:
                                      - virtio
                                      - "e1000"
                                      - e1000e
                                      - rtl8139
                                    description: The device model.
                                required:
                                  - mac
                                  - model
                              x-kubernetes-list-type: atomic
                              description: The VM's network interfaces.
                          required:
                            - processors
                            - memoryMiB
                            - firmware
                            - chipset
                            - disks
                            - nics
                          description: The hardware needed to start the VM from its disks elsewhere. The VM boots from the
                            first disk.
                        manifest:
                          description: The VirtualMachine as JSON, without anything secret. Absent if it is too long.
                          type: string
                          minLength: 1
                          maxLength: 131072
                      required:
                        - uid
                        - name
                        - machine
                      description: The VM's identity and hardware.
                    snapshotTask:
                      type: object
                      properties:
                        id:
                          type: string
                          minLength: 1
                          maxLength: 128
                          description: The ID of the task.
                        action:
                          type: string
                          enum:
                            - Take
                            - Delete
                            - Restore
                          description: The requested action.
                        target:
                          type: string
                          minLength: 1
                          maxLength: 63
                          description: The name of a snapshot. For Restore it can also be the number of a recovery point.
                        step:
                          type: string
                          enum:
                            - Vault
                            - Disks
                          description: "Vault: a request to the vault. Disks: the owner copies its disks, and does not boot
                            the VM."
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
                        grant:
                          description: "For Restore: the operator's signed permission to read the point, which expires within
                            an hour."
                          type: string
                          minLength: 1
                          maxLength: 4096
                      required:
                        - id
                        - action
                        - target
                        - step
                      description: The snapshot operation in progress.
                    restoredTask:
                      description: The task of a restore that the standby has not received yet. A replica without it does
                        not boot.
                      type: string
                      minLength: 1
                      maxLength: 128
                  required:
                    - policy
                    - vault
                    - objectiveSeconds
                    - guest
                  description: The destination of the VM's recovery points, and the VM's metadata for the vault.
                liveProtection:
                  type: object
                  properties:
                    attempt:
                      type: string
                      minLength: 1
                      maxLength: 63
                      description: Any change of this value starts a new migration attempt.
                    sourceNode:
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: The replica whose VirtualMachineInstance runs the VM without Twinrun's hook.
                    maxPauseMs:
                      default: 300
                      description: The maximum time in milliseconds for sending the remaining memory while the VM is
                        paused for the switch. A VM with a high dirty rate needs more.
                      type: integer
                      minimum: 10
                      maximum: 60000
                    calledOff:
                      description: Cancels the migration, unless the quorum has already made the target the owner.
                      type: boolean
                  required:
                    - attempt
                    - sourceNode
                  description: Present while the VM migrates from an unprotected VMI to the other replica. No engine
                    runs on a replica until that replica reports Moved, or this field is gone.
              required:
                - guest
                - mode
                - roles
                - sides
                - disks
                - port
                - checkpoint
                - failover
              x-kubernetes-validations:
                - rule: self.sides.exists(side, side.node == self.roles.primary)
                  message: must be the node of a replica
                  fieldPath: .roles.primary
                - rule: has(self.quorum) == has(oldSelf.quorum)
                  message: must keep its quorum, which stores the VM's record
              description: The VM's configuration for both agents.
            status:
              type: object
              properties:
                sides:
                  description: The reports of the agents. The report of a node that was replaced stays until the
                    operator removes it.
                  maxItems: 4
                  type: array
                  items:
                    type: object
                    properties:
                      node:
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        description: The node whose agent reports.
                      observedGeneration:
                        type: integer
                        minimum: 0
                        description: The metadata.generation that the agent works on.
                      protocol:
                        description: The version of the protocol between engines that this node speaks; absent for version 4
                          of early releases. Engines of different versions do not connect.
                        type: integer
                        minimum: 0
                      reportedAt:
                        type: string
                        format: date-time
                        description: When the agent wrote this report.
                      role:
                        type: string
                        enum:
                          - starting
                          - primary
                          - standby
                          - fenced
                          - ended
                          - released
                        description: "The replica's current role. Ended: the VM is stopped. Released: the VM runs
                          unprotected, as spec.intent requests."
                      state:
                        type: string
                        minLength: 1
                        maxLength: 64
                        description: The state within the role, such as protected or syncing.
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
                          state:
                            type: string
                            enum:
                              - Running
                              - ShuttingDown
                              - "Off"
                            description: "ShuttingDown: the end of the primary's VMI ends the VM, instead of causing a failover.
                              Off: no engine or QEMU runs."
                          cycle:
                            type: integer
                            minimum: 0
                            description: The number of starts after a stop. A replica that ended in another cycle starts again.
                        required:
                          - state
                          - cycle
                        description: The spec.power that the agent has applied.
                      resetsCount:
                        description: The VM's resets since this replica's engine started.
                        type: integer
                        minimum: 0
                      livenessFailure:
                        type: object
                        properties:
                          at:
                            type: string
                            format: date-time
                            description: When the probe reached its failure threshold.
                          message:
                            type: string
                            minLength: 1
                            maxLength: 1024
                            description: The result of that attempt.
                        required:
                          - at
                          - message
                        description: Present while the VM fails its liveness probe, until it is reset.
                      term:
                        type: integer
                        minimum: 0
                        description: The term of the quorum's record as last read; 0 before the first read.
                      epoch:
                        type: integer
                        minimum: 0
                        description: The newest checkpoint that this replica took or received.
                      primaryNode:
                        description: The owner in the quorum's record; absent before the first read.
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      wantedShape:
                        description: "The kind of QEMU that the agent is waiting for: one that runs the VM (primary), or one
                          that waits for its state (standby). Absent while the agent has the QEMU
                          that it needs."
                        type: string
                        enum:
                          - primary
                          - standby
                      trouble:
                        description: The error that prevents this replica from working, with the fix.
                        type: string
                        minLength: 1
                        maxLength: 1024
                      syncPercent:
                        type: number
                        minimum: 0
                        maximum: 100
                        description: How much of memory and disks the standby has, in percent.
                      resync:
                        description: The resync in progress, if any.
                        type: object
                        properties:
                          leftBytes:
                            type: integer
                            minimum: 0
                            description: How many bytes of memory and disks are still to be copied.
                          secondsLeft:
                            description: The estimated time remaining; absent while that is unknown.
                            type: integer
                            minimum: 0
                        required:
                          - leftBytes
                      lagMs:
                        description: The age of the newest state that the standby has acknowledged, in milliseconds; absent
                          while there is none.
                        type: number
                        minimum: 0
                      outputMode:
                        type: string
                        enum:
                          - open
                          - held
                          - closed
                          - leased
                        description: "The handling of the VM's outgoing packets. Open: sent immediately. Held: buffered
                          until the standby acknowledges. Closed: dropped. Leased: sent immediately
                          while a periodically renewed lease is valid."
                      tracker:
                        description: "The dirty-page tracker, which release 0.5.0 requires: none also stands for dirtyLog.
                          Use tracking.method."
                        type: string
                        enum:
                          - userfaultfd
                          - softDirty
                          - comparison
                          - none
                      tracking:
                        description: How the engine finds dirty pages; absent while no engine reports.
                        type: object
                        properties:
                          method:
                            type: string
                            minLength: 1
                            maxLength: 64
                            description: "The tracker in use: dirtyLog, userfaultfd, softDirty, comparison or none."
                          passedOver:
                            description: The preferred methods of tracking and checkpointing that do not work with this QEMU,
                              each with the reason.
                            maxItems: 8
                            type: array
                            items:
                              type: string
                              minLength: 1
                              maxLength: 1024
                            x-kubernetes-list-type: atomic
                        required:
                          - method
                      disks:
                        maxItems: 64
                        type: array
                        items:
                          type: object
                          properties:
                            id:
                              type: string
                              minLength: 1
                              maxLength: 253
                              description: The ID of the disk.
                            syncPercent:
                              type: number
                              minimum: 0
                              maximum: 100
                              description: The share of the disk that is in sync.
                            dirtyBytes:
                              type: integer
                              minimum: 0
                              description: The amount of data that remains to be copied.
                            bytes:
                              description: The size of the disk; absent without a QEMU whose disks can grow.
                              type: integer
                              minimum: 0
                            growth:
                              description: Why the disk is still smaller than spec.diskSizes requests.
                              type: string
                              minLength: 1
                              maxLength: 1024
                          required:
                            - id
                            - syncPercent
                            - dirtyBytes
                        x-kubernetes-list-type: atomic
                        description: The progress of each disk's copy.
                      links:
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
                              description: Whether the link is up.
                            rttMs:
                              description: The round-trip time.
                              type: number
                              minimum: 0
                            roundTrip:
                              description: The round trip between the agents of the two nodes in the last minute.
                              type: object
                              properties:
                                p50Ms:
                                  type: number
                                  minimum: 0
                                  description: The median.
                                p99Ms:
                                  type: number
                                  minimum: 0
                                  description: The 99th percentile.
                              required:
                                - p50Ms
                                - p99Ms
                            carriesData:
                              description: Whether checkpoints use this link; heartbeats use all links.
                              type: boolean
                          required:
                            - name
                            - alive
                        x-kubernetes-list-type: atomic
                        description: The replication links, with the shortest of the last round trips in milliseconds.
                      cd:
                        description: The CD drive; absent unless the VM runs on this node and has one.
                        type: object
                        properties:
                          claim:
                            description: The UID of the claim whose image is in the drive; absent if that is empty.
                            type: string
                            minLength: 1
                            maxLength: 64
                          request:
                            description: The UID of the claim that the message is about; absent for an ejection.
                            type: string
                            minLength: 1
                            maxLength: 64
                          message:
                            description: Why the requested CD is not in the drive yet.
                            type: string
                            minLength: 1
                            maxLength: 1024
                          isBlocked:
                            description: Whether the change waits for a user.
                            type: boolean
                        x-kubernetes-map-type: atomic
                      clientNetwork:
                        description: How clients reach the VM on this node; absent until the replica has a QEMU.
                        type: object
                        properties:
                          uplinks:
                            maxItems: 16
                            type: array
                            items:
                              type: string
                              minLength: 1
                              maxLength: 253
                            x-kubernetes-list-type: atomic
                            description: The uplinks that the agent watches for the VM.
                          problem:
                            description: Why the uplink of one of the VM's networks cannot be derived.
                            type: string
                            minLength: 1
                            maxLength: 1024
                        required:
                          - uplinks
                      quorums:
                        description: The VM's quorums as seen by this replica, with their latency in milliseconds.
                        maxItems: 2
                        type: array
                        items:
                          type: object
                          properties:
                            seat:
                              type: string
                              enum:
                                - preferred
                                - alternate
                              description: The role of the quorum server.
                            reachable:
                              type: boolean
                              description: Whether the server responds.
                            latencyMs:
                              description: The server's response time.
                              type: number
                              minimum: 0
                            inForce:
                              type: boolean
                              description: Whether this is the active quorum server.
                          required:
                            - seat
                            - reachable
                            - inForce
                        x-kubernetes-list-type: map
                        x-kubernetes-list-map-keys:
                          - seat
                      checkpoint:
                        description: Metrics of recent checkpoints; absent on a replica that takes none.
                        type: object
                        properties:
                          perSecond:
                            type: number
                            minimum: 0
                            description: The checkpoint rate.
                          pause:
                            type: object
                            properties:
                              p50Ms:
                                type: number
                                minimum: 0
                                description: The median.
                              p99Ms:
                                type: number
                                minimum: 0
                                description: The 99th percentile.
                              maxMs:
                                type: number
                                minimum: 0
                                description: The maximum.
                            required:
                              - p50Ms
                              - p99Ms
                              - maxMs
                            description: How long a checkpoint pauses the VM.
                          dirtyPagesP50:
                            type: number
                            minimum: 0
                            description: The median number of dirty pages per checkpoint.
                        required:
                          - perSecond
                          - pause
                          - dirtyPagesP50
                      addedLatency:
                        description: How long the VM's output is buffered; absent on a replica that buffers none.
                        type: object
                        properties:
                          p50Ms:
                            type: number
                            minimum: 0
                            description: The median.
                          p99Ms:
                            type: number
                            minimum: 0
                            description: The 99th percentile.
                          maxMs:
                            type: number
                            minimum: 0
                            description: The maximum.
                        required:
                          - p50Ms
                          - p99Ms
                          - maxMs
                      traffic:
                        description: The traffic on the links; absent before the first measurement.
                        type: object
                        properties:
                          mibPerSecond:
                            type: number
                            minimum: 0
                            description: How much the VM's engine sends over the links, in MiB per second, averaged over ten
                              seconds.
                          nodePeakMiBPerSecond:
                            type: number
                            minimum: 0
                            description: The most that all engines of the node have sent together, in MiB per second.
                          heldToMiBPerSecond:
                            description: The VM's bandwidth share, in MiB per second, while the VM is throttled to it; absent
                              otherwise.
                            type: number
                            minimum: 0
                        required:
                          - mibPerSecond
                          - nodePeakMiBPerSecond
                      override:
                        description: The last manual override of the VM's owner, from the quorum's record.
                        type: object
                        properties:
                          who:
                            type: string
                            minLength: 1
                            maxLength: 253
                            description: The user who requested the override.
                          why:
                            type: string
                            minLength: 1
                            maxLength: 1024
                            description: The reason that the user gave.
                          at:
                            type: string
                            minLength: 1
                            maxLength: 64
                            description: The time of the request.
                          term:
                            type: integer
                            minimum: 0
                            description: The quorum term of the override.
                          basis:
                            description: The generation of the selected replica before the override; absent if it is unknown.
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
                        required:
                          - who
                          - why
                          - at
                          - term
                      isRetired:
                        description: True if this standby refuses its primary, because it may have data that the override
                          has discarded.
                        type: boolean
                      conflict:
                        description: Why this replica's generation conflicts with the quorum's record or with its peer;
                          absent if it does not.
                        type: string
                        minLength: 1
                        maxLength: 1024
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
                      verification:
                        description: The verification of this replica's standby; absent if there was none.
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
                      takeoversCount:
                        type: integer
                        minimum: 0
                        description: The number of failovers to this replica.
                      lastTakeover:
                        description: The last failover to this replica.
                        type: object
                        properties:
                          cause:
                            type: string
                            minLength: 1
                            maxLength: 1024
                            description: The failure, as observed by this replica.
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
                          term:
                            type: integer
                            minimum: 0
                            description: The term that began with the failover.
                          epoch:
                            type: integer
                            minimum: 0
                            description: The checkpoint from which the VM resumed.
                        required:
                          - cause
                          - at
                          - term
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
                          rolesTerm:
                            type: integer
                            minimum: 0
                            description: The value of spec.roles.term at that time, which identifies the request.
                          count:
                            type: integer
                            minimum: 0
                            description: The number of failed switchovers in this term.
                        required:
                          - outcome
                          - at
                          - term
                          - message
                          - rolesTerm
                          - count
                        description: The last switchover that failed on this replica.
                      checksTrials:
                        description: Always true. Release 0.5.0 starts no trial VMI without it.
                        type: boolean
                      checksVolumes:
                        description: Whether the agent can check the volumes of a stopped VM; absent only in a report from
                          before 0.3.0.
                        type: boolean
                      trial:
                        description: The check of the trial VMI that stands for this standby's successor; absent without
                          one.
                        type: object
                        properties:
                          pod:
                            type: string
                            minLength: 1
                            maxLength: 64
                            description: The uid of the trial VMI's pod.
                          outcome:
                            type: string
                            enum:
                              - fits
                              - differs
                              - unknown
                            description: Whether its QEMU could take over the VM.
                          message:
                            type: string
                            minLength: 1
                            maxLength: 1024
                            description: The difference, or why the check could not be made.
                        required:
                          - pod
                          - outcome
                          - message
                      faults:
                        description: Faults of the VM's replicas that this agent has seen, the latest first.
                        maxItems: 16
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
                                - OutOfService
                                - InService
                              description: Whether the component works, as far as this agent knows.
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
                        description: This node's hardware faults, the most severe first; absent while there are none.
                        maxItems: 16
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
                      courier:
                        type: object
                        properties:
                          state:
                            type: string
                            enum:
                              - connecting
                              - comparing
                              - copying
                              - current
                              - standsStill
                            description: "The state of the DR sender. Comparing: it uses hashes to find the blocks that are
                              missing at the vault."
                          fresh:
                            description: Whether the latest point meets the RPO; absent while the vault has reported none.
                            type: boolean
                          ageSeconds:
                            description: The age of the newest point when the agent wrote this.
                            type: integer
                            minimum: 0
                          backlogBytes:
                            type: integer
                            minimum: 0
                            description: The number of bytes not yet sent to the vault.
                          trouble:
                            description: Why there is no newer point.
                            type: object
                            properties:
                              reason:
                                type: string
                                enum:
                                  - VaultUnreachable
                                  - LinkTooSlow
                                  - VaultFull
                                  - Superseded
                                  - Refused
                                  - DiskReadFailed
                                  - LogFull
                                description: The machine-readable cause.
                              message:
                                type: string
                                maxLength: 1024
                                description: A human-readable explanation.
                            required:
                              - reason
                              - message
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
                          neededMiBPerSecond:
                            description: The WAN bandwidth needed to meet the RPO.
                            type: number
                            minimum: 0
                          points:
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
                            description: Up to 64 points, the newest first, as the vault listed them last.
                        required:
                          - state
                          - backlogBytes
                          - points
                        description: The DR sender that sends recovery points of the VM from this node; absent where none
                          runs.
                      snapshots:
                        type: object
                        properties:
                          listedAt:
                            description: When the vault listed the snapshots, by its own clock.
                            type: string
                            format: date-time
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
                          task:
                            description: This replica's progress with the task.
                            type: object
                            properties:
                              id:
                                type: string
                                minLength: 1
                                maxLength: 128
                                description: The ID of the task.
                              step:
                                type: string
                                enum:
                                  - Vault
                                  - Disks
                                description: "Vault: a request to the vault. Disks: the owner copies its disks, and does not boot
                                  the VM."
                              state:
                                type: string
                                enum:
                                  - Working
                                  - Done
                                  - Failed
                                description: "Failed: the task has not written to the VM's disks."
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
                            required:
                              - id
                              - step
                              - state
                              - message
                          isIncomplete:
                            description: Whether a restore has left these disks unusable.
                            type: boolean
                        description: The VM's snapshots as seen from this node.
                      liveProtection:
                        type: object
                        properties:
                          attempt:
                            type: string
                            minLength: 1
                            maxLength: 63
                            description: The attempt that the report is about.
                          phase:
                            type: string
                            enum:
                              - Waiting
                              - Disks
                              - Memory
                              - Switch
                              - Moved
                              - Stayed
                            description: The phase of the migration. It ends with Moved or Stayed.
                          reason:
                            description: Why the VM stayed in its original VMI.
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
                          message:
                            description: What the migration is waiting for, or why it failed.
                            type: string
                            minLength: 1
                            maxLength: 1024
                          machine:
                            description: The CPU and devices of the running VM. The target VMI is created to match.
                            type: string
                            minLength: 1
                            maxLength: 32768
                          percent:
                            description: How much of disks and memory the other replica has, in percent.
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
                            description: How long the VM was paused for the switch, in milliseconds.
                            type: integer
                            minimum: 0
                          neededPauseMs:
                            description: The pause, in milliseconds, in which the memory of a VM that is too busy could have
                              been sent.
                            type: integer
                            minimum: 0
                        required:
                          - attempt
                          - phase
                        description: The migration of the VM from an unprotected VMI, as this replica sees it.
                      machine:
                        type: object
                        properties:
                          digest:
                            description: A hash of the description. Replicas with the same hardware have the same one.
                            type: string
                            minLength: 1
                            maxLength: 64
                          description:
                            description: The CPU and devices. Only the primary reports them, and only until the operator has
                              stored them.
                            type: string
                            minLength: 1
                            maxLength: 32768
                          problem:
                            description: Why the hardware cannot be described.
                            type: string
                            minLength: 1
                            maxLength: 1024
                        description: The virtual hardware of this replica's QEMU; absent without a QEMU that libvirt has
                          started.
                      conditions:
                        maxItems: 16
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
                        x-kubernetes-list-type: atomic
                        description: "Condition types: InSync, QuorumReachable, LatencyWithinBound, DisksHealthy,
                          LinksHealthy."
                    required:
                      - node
                      - observedGeneration
                      - reportedAt
                      - role
                      - state
                      - term
                      - epoch
                      - syncPercent
                      - outputMode
                      - disks
                      - links
                      - takeoversCount
                      - conditions
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - node
                retired:
                  maxItems: 64
                  type: array
                  items:
                    type: object
                    properties:
                      node:
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        description: The node of the retired replica.
                      replica:
                        type: string
                        minLength: 1
                        maxLength: 253
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        description: The name of that replica's VMI.
                      vmi:
                        type: string
                        minLength: 1
                        maxLength: 64
                        description: The UID of the VMI in which the VM ran when the operator requested this report.
                      generation:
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
                        description: How far the VM's history had come when its volumes were last written.
                      serial:
                        description: The latest serial that it has received from a primary.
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
                    required:
                      - node
                      - replica
                      - vmi
                      - generation
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - node
                  description: What nodes have stored about their retired replicas. It shows whether the primary
                    continues their content.
              description: The reports of the agents.
