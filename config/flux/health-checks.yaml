# Add this to the Flux Kustomization of your ProtectedVMs. Without it, Flux waits in vain for a VM that is stopped as specified.
# Flux itself checks status.observedGeneration first, and then `failed`.
spec:
  healthCheckExprs:
    - apiVersion: twinrun.dev/v1alpha1
      kind: ProtectedVM
      failed: has(status.conditions) && status.conditions.exists(each, each.type == 'Stalled' && each.status == 'True')
      current: >-
        !has(metadata.deletionTimestamp) && has(status.conditions)
        && !status.conditions.exists(each, each.type == 'Reconciling' && each.status == 'True')
        && (has(spec.runState) && spec.runState == 'Stopped' ? has(status.power) && status.power.phase == 'Stopped'
        : status.conditions.exists(each, each.type == 'Ready' && each.status == 'True'))
