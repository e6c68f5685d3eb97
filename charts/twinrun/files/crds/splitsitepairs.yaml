# Generated from src/api by make generate: change it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: splitsitepairs.twinrun.dev
spec:
  group: twinrun.dev
  scope: Cluster
  names:
    kind: SplitSitePair
    listKind: SplitSitePairList
    plural: splitsitepairs
    singular: splitsitepair
    shortNames:
      - ssp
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
          description: Whether both sites can take a replica of a VM.
          jsonPath: .status.conditions[?(@.type=="Ready")].status
        - name: Guests
          type: integer
          description: How many VMs use it.
          jsonPath: .status.guestsCount
        - name: Round trip ms
          type: number
          description: The longest round trip of a VM's best link, in milliseconds.
          jsonPath: .status.roundTripMs
        - name: Max ms
          type: integer
          description: The longest round trip that is allowed, in milliseconds.
          jsonPath: .spec.maxRoundTripMs
        - name: Age
          type: date
          description: Time since the object was created.
          jsonPath: .metadata.creationTimestamp
      schema:
        openAPIV3Schema:
          type: object
          description: Two sites. Every VM that uses the SplitSitePair has one replica in each of them.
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
                sites:
                  minItems: 2
                  maxItems: 2
                  type: array
                  items:
                    type: object
                    properties:
                      name:
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        description: The name of the site.
                      nodeSelector:
                        type: object
                        additionalProperties:
                          type: string
                          maxLength: 63
                        maxProperties: 32
                        x-kubernetes-validations:
                          - rule: size(self) > 0
                            message: must hold at least one label
                        description: Labels that all nodes of this site have, and no node of the other site.
                    required:
                      - name
                      - nodeSelector
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - name
                  x-kubernetes-validations:
                    - rule: size(self) != 2 || self[0].nodeSelector != self[1].nodeSelector
                      message: must not select the same nodes twice
                  description: The two sites. A VM starts in the first.
                quorum:
                  type: object
                  properties:
                    preferred:
                      minItems: 1
                      maxItems: 4
                      type: array
                      items:
                        type: string
                        minLength: 1
                        maxLength: 261
                        pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?|\[[0-9a-f:.]+\]):[0-9]{1,5}$
                      x-kubernetes-list-type: atomic
                      description: The address of the quorum server at a witness site. Several addresses are replicas with
                        one store.
                    alternate:
                      description: A second quorum server with its own store. A VM's record is moved there when a site
                        does not reach the preferred quorum server, but both sites reach the second
                        one. It is moved back when both sites reach the preferred quorum server
                        again.
                      minItems: 1
                      maxItems: 4
                      type: array
                      items:
                        type: string
                        minLength: 1
                        maxLength: 261
                        pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?|\[[0-9a-f:.]+\]):[0-9]{1,5}$
                      x-kubernetes-list-type: atomic
                  required:
                    - preferred
                  description: Quorum servers for the VMs of these sites, instead of the quorum of the installation. A
                    VM keeps the quorum servers with which it was first started.
                maxRoundTripMs:
                  default: 10
                  description: The longest round trip between the sites, in milliseconds. Every acknowledgement takes
                    one round trip, so it adds to the latency of VMs. If it is longer, the condition
                    RoundTripWithinBound is False, and no new VM is placed on these sites.
                  type: integer
                  minimum: 1
                  maximum: 1000
              required:
                - sites
              description: The nodes of the sites, and how far apart the sites may be.
            status:
              type: object
              properties:
                observedGeneration:
                  description: The metadata.generation that this status reflects.
                  type: integer
                  minimum: 0
                conditions:
                  description: "Condition types: Ready, Reconciling, Stalled, RoundTripWithinBound, QuorumReachable,
                    LinksHealthy."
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
                sites:
                  description: The state of each site.
                  maxItems: 2
                  type: array
                  items:
                    type: object
                    properties:
                      name:
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        description: The name of the site.
                      nodesCount:
                        type: integer
                        minimum: 0
                        description: How many nodes the site has.
                      fitNodesCount:
                        type: integer
                        minimum: 0
                        description: How many of these nodes can take a replica of a VM now.
                      quorums:
                        description: The quorums as this site sees them; absent while no VM has a replica in this site.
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
                              description: Whether all VMs with a replica in this site reach the quorum.
                            latencyMs:
                              description: The longest time that a request to the quorum takes, in milliseconds.
                              type: number
                              minimum: 0
                            guestsCount:
                              type: integer
                              minimum: 0
                              description: How many VMs with a replica in this site have their record in the quorum.
                          required:
                            - seat
                            - reachable
                            - guestsCount
                        x-kubernetes-list-type: map
                        x-kubernetes-list-map-keys:
                          - seat
                    required:
                      - name
                      - nodesCount
                      - fitNodesCount
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - name
                guestsCount:
                  description: How many VMs use this SplitSitePair.
                  type: integer
                  minimum: 0
                links:
                  description: The replication links between the sites.
                  maxItems: 16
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
                      guestsCount:
                        type: integer
                        minimum: 0
                        description: How many VMs have this link.
                      aliveCount:
                        type: integer
                        minimum: 0
                        description: For how many of these VMs the link works.
                      dataCount:
                        type: integer
                        minimum: 0
                        description: For how many of these VMs checkpoints use the link.
                      roundTrip:
                        description: The longest round trip of any VM in the last minute, in milliseconds.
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
                    required:
                      - name
                      - guestsCount
                      - aliveCount
                      - dataCount
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - name
                roundTripMs:
                  description: The median round trip of each VM over its best link, and of these the longest, in
                    milliseconds. Absent while none is measured. Written every ten seconds at most.
                  type: number
                  minimum: 0
              description: The state of the two sites.
              default:
                observedGeneration: 0
