# Generated from src/api by make generate: change it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: drpolicies.twinrun.dev
spec:
  group: twinrun.dev
  scope: Cluster
  names:
    kind: DRPolicy
    listKind: DRPolicyList
    plural: drpolicies
    singular: drpolicy
    shortNames:
      - drp
    categories:
      - twinrun
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - name: Ready
          type: string
          description: Whether VMs can use it.
          jsonPath: .status.conditions[?(@.type=="Ready")].status
        - name: Reachable
          type: string
          description: Whether the nodes reach the vault.
          jsonPath: .status.conditions[?(@.type=="TargetReachable")].status
        - name: Guests
          type: integer
          description: How many VMs use it.
          jsonPath: .status.guests.count
        - name: Fresh
          type: integer
          description: The number of VMs that meet the RPO.
          jsonPath: .status.guests.fresh
        - name: Oldest s
          type: integer
          description: The highest age of any VM's latest recovery point, in seconds.
          jsonPath: .status.oldestPointSeconds
        - name: Objective s
          type: integer
          description: The RPO, in seconds.
          jsonPath: .spec.recoveryPointObjectiveSeconds
        - name: Age
          type: date
          description: Time since the object was created.
          jsonPath: .metadata.creationTimestamp
        - name: Vault
          type: string
          description: The address of the vault.
          jsonPath: .spec.target.endpoint
          priority: 1
        - name: Within %
          type: number
          description: The percentage of the last 30 days in which the RPO was met.
          jsonPath: .status.withinObjectivePercent
          priority: 1
      schema:
        openAPIV3Schema:
          type: object
          description: "A disaster recovery policy: the destination of recovery points, and the RPO."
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
                target:
                  type: object
                  properties:
                    endpoint:
                      type: string
                      minLength: 1
                      maxLength: 261
                      pattern: ^(\[[0-9a-f:.]+\]|[-a-z0-9.]+):([1-9]\d{0,3}|[1-5]\d{4}|6[0-4]\d{3}|65[0-4]\d\d|655[0-2]\d|6553[0-5])$
                      description: The address of the vault as HOST:PORT. The agents connect to it from their nodes.
                    credentialsSecretRef:
                      type: object
                      properties:
                        name:
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          description: The name of the Secret, in the namespace in which Twinrun is installed.
                      required:
                        - name
                      description: A Secret with the certificate of this site (tls.crt), its key (tls.key), and the CA of
                        the vault's certificate (ca.crt).
                  required:
                    - endpoint
                    - credentialsSecretRef
                  description: The vault that stores the recovery points.
                allowedNamespaces:
                  description: "The namespaces whose VMs may begin to use this DRPolicy. VMs that already use it
                    continue. Default: all."
                  maxItems: 1000
                  type: array
                  items:
                    type: string
                    minLength: 1
                    maxLength: 63
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                  x-kubernetes-list-type: set
                recoveryPointObjectiveSeconds:
                  default: 60
                  description: "The recovery point objective (RPO): the maximum age of a VM's latest recovery point,
                    in seconds. A recovery point is crash-consistent across all disks of the VM."
                  type: integer
                  minimum: 5
                  maximum: 86400
                consistency:
                  default: Crash
                  description: "Application: for one recovery point an hour, the guest OS freezes its file systems.
                    This needs qemu-guest-agent. If the freeze fails, the point is still created,
                    and status.disasterRecovery.notFrozen of the ProtectedVM gives the reason.
                    Crash: file systems are never frozen."
                  type: string
                  enum:
                    - Crash
                    - Application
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
                  description: "The IANA time zone of bandwidth.hours, such as Europe/Berlin. Default: that of the
                    agent's pod, usually UTC."
                  type: string
                  minLength: 1
                  maxLength: 64
                  pattern: ^[A-Z][-+\w]*(\/[A-Z][-+\w]*){0,2}$
                  x-kubernetes-validations:
                    - rule: "!(self in ['Local', 'Factory']) && timestamp('2026-01-01T00:00:00Z').getHours(self) >= 0"
                      message: must be an IANA time zone such as Europe/Berlin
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
                  description: "What happens to a VM here after it was started from its recovery points at another
                    site. Stop: it is paused, to prevent split brain. Alert: it keeps running.
                    Either way no more points are sent."
                  type: string
                  enum:
                    - Stop
                    - Alert
              required:
                - target
              description: The destination of recovery points, and the RPO.
            status:
              type: object
              properties:
                observedGeneration:
                  description: The metadata.generation that this status reflects.
                  type: integer
                  minimum: 0
                conditions:
                  description: "Condition types: Ready, Reconciling, Stalled, TargetReachable, RecoveryPointsFresh,
                    StorageSufficient, RecoveryTested, CertificateExpiring."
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
                certificateEndsAt:
                  description: When this site's certificate expires; absent while there is no usable one.
                  type: string
                  format: date-time
                restoreKey:
                  description: The public key of the operator's restore grants. The vault needs it in the site's
                    `restoreKeys`.
                  type: string
                  minLength: 1
                  maxLength: 128
                guests:
                  description: The VMs with this DRPolicy.
                  type: object
                  properties:
                    count:
                      type: integer
                      minimum: 0
                      description: The number of VMs that use the DRPolicy.
                    fresh:
                      type: integer
                      minimum: 0
                      description: The number of those VMs that meet the RPO.
                  required:
                    - count
                    - fresh
                oldestPointSeconds:
                  description: The highest reported age of any VM's latest recovery point, in seconds. Updated at most
                    every ten seconds; absent while no VM has a recovery point.
                  type: integer
                  minimum: 0
                withinObjectivePercent:
                  description: The percentage of the last 30 days in which the RPO was met, across all VMs. Periods
                    without data are excluded.
                  type: number
                  minimum: 0
                  maximum: 100
              description: The state of the recovery points.
              default:
                observedGeneration: 0
