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
          description: Whether guests can use it.
          jsonPath: .status.conditions[?(@.type=="Ready")].status
        - name: Reachable
          type: string
          description: Whether the nodes reach the vault.
          jsonPath: .status.conditions[?(@.type=="TargetReachable")].status
        - name: Guests
          type: integer
          description: How many guests use it.
          jsonPath: .status.guests.count
        - name: Fresh
          type: integer
          description: How many guests have a recovery point that is new enough.
          jsonPath: .status.guests.fresh
        - name: Oldest s
          type: integer
          description: Of the newest points of all guests, the age of the oldest one, in seconds.
          jsonPath: .status.oldestPointSeconds
        - name: Objective s
          type: integer
          description: How old the newest point of a guest may become, in seconds.
          jsonPath: .spec.recoveryPointObjectiveSeconds
        - name: Age
          type: date
          description: Time since the object was made.
          jsonPath: .metadata.creationTimestamp
        - name: Vault
          type: string
          description: The address of the vault.
          jsonPath: .spec.target.endpoint
          priority: 1
        - name: Within %
          type: number
          description: For how much of the last 30 days the points were new enough.
          jsonPath: .status.withinObjectivePercent
          priority: 1
      schema:
        openAPIV3Schema:
          type: object
          description: Where recovery points of guests go, and how new the newest one has to be.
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
                      description: A Secret with the certificate of this site (tls.crt), its key (tls.key), and the
                        authority of the vault's certificate (ca.crt).
                  required:
                    - endpoint
                    - credentialsSecretRef
                  description: The vault that keeps the recovery points.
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
                  description: "How old the newest recovery point of a guest may become, in seconds: so much is lost
                    at most. A point shows all disks of the guest as a loss of power would leave
                    them."
                  type: integer
                  minimum: 5
                  maximum: 86400
                consistency:
                  default: Crash
                  description: "Application: for one point an hour, the agent in the guest freezes its file systems.
                    It needs qemu-guest-agent. If the guest cannot be frozen, the point is made all
                    the same, and status.disasterRecovery.notFrozen of the ProtectedVM says why.
                    Crash: no point is made so."
                  type: string
                  enum:
                    - Crash
                    - Application
                bandwidth:
                  type: object
                  properties:
                    mibPerSecond:
                      description: "The limit outside of hours, in MiB per second. Default: as much as the line carries."
                      type: integer
                      minimum: 1
                      maximum: 1000000
                    hours:
                      description: Hours of the day with a limit of their own. If several fit, the first one counts.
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
                  description: "What all guests of a node together may send to the vault. Default: as much as the line
                    carries."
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
                      description: How often a point gets the memory of the guest, in minutes.
                  required:
                    - everyMinutes
                  description: "Points from which a guest goes on where it was instead of booting. Only guests in
                    FaultTolerant have them, and only while their standby is in sync. Default: no
                    memory."
                tests:
                  type: object
                  properties:
                    everyDays:
                      type: integer
                      minimum: 1
                      maximum: 365
                      description: The days from one test of a guest to the next.
                  required:
                    - everyDays
                  description: Asks the vault to boot a point of each guest more often than its own schedule says. A
                    vault whose scheduled tests are turned off makes none.
                whenSuperseded:
                  default: Stop
                  description: "What happens to a guest here after it was started from its recovery points at another
                    site. Stop: it stands still, so that clients do not find two of it. Alert: it
                    runs on. Either way no more points are sent."
                  type: string
                  enum:
                    - Stop
                    - Alert
              required:
                - target
              description: Where recovery points go, and how new the newest one has to be.
            status:
              type: object
              properties:
                observedGeneration:
                  description: The metadata.generation that this status is about.
                  type: integer
                  minimum: 0
                conditions:
                  description: "What there is to know: Ready, Reconciling, Stalled, TargetReachable,
                    RecoveryPointsFresh, StorageSufficient, RecoveryTested, CertificateExpiring."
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
                certificateEndsAt:
                  description: When the certificate of this site ends; absent while there is no usable one.
                  type: string
                  format: date-time
                guests:
                  description: The guests with this DRPolicy.
                  type: object
                  properties:
                    count:
                      type: integer
                      minimum: 0
                      description: How many guests use the DRPolicy.
                    fresh:
                      type: integer
                      minimum: 0
                      description: For how many of them the newest point is as new as the objective wants.
                  required:
                    - count
                    - fresh
                oldestPointSeconds:
                  description: Of the newest points of all guests, the age of the oldest one as last reported, in
                    seconds. Written every ten seconds at most; absent while no guest has a point.
                  type: integer
                  minimum: 0
                withinObjectivePercent:
                  description: For how much of the last 30 days the newest points were as new as the objective wants,
                    in percent, over all guests. Periods about which nobody knows are left out.
                  type: number
                  minimum: 0
                  maximum: 100
              description: The state of the recovery points.
