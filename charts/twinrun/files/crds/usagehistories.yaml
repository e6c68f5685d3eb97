# Generated from src/api by make generate: change it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: usagehistories.twinrun.dev
spec:
  group: twinrun.dev
  scope: Namespaced
  names:
    kind: UsageHistory
    listKind: UsageHistoryList
    plural: usagehistories
    singular: usagehistory
    shortNames:
      - vmusage
    categories:
      - twinrun-metrics
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - name: Age
          type: date
          description: Time since the object was created.
          jsonPath: .metadata.creationTimestamp
      schema:
        openAPIV3Schema:
          type: object
          description: A day of resource usage of the ProtectedVM with the same name. The operator writes it.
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
                protectedVmUid:
                  type: string
                  minLength: 1
                  maxLength: 253
                  description: The UID of the ProtectedVM.
              required:
                - protectedVmUid
              description: The measured VM.
            status:
              type: object
              properties:
                samples:
                  description: Intervals of up to five minutes, the oldest first. Time that was not measured has none.
                  maxItems: 360
                  type: array
                  items:
                    type: object
                    properties:
                      at:
                        type: string
                        format: date-time
                        description: The end of the interval.
                      seconds:
                        type: integer
                        minimum: 0
                        description: The length of the interval.
                      cpuPercent:
                        description: The average load of all vCPUs, from 0 to 100.
                        type: number
                        minimum: 0
                      memoryMiB:
                        description: The memory in use, without reclaimable caches. Absent unless the VM's balloon driver
                          reports it.
                        type: integer
                        minimum: 0
                      iops:
                        description: Disk requests per second.
                        type: number
                        minimum: 0
                      packets:
                        description: Network packets sent per second.
                        type: number
                        minimum: 0
                      p50Ms:
                        description: The median added latency, averaged over the interval.
                        type: number
                        minimum: 0
                      p99Ms:
                        description: The highest sampled 99th percentile of the added latency.
                        type: number
                        minimum: 0
                    required:
                      - at
                      - seconds
                  x-kubernetes-list-type: atomic
              description: The recorded usage.
