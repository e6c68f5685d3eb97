# Health checks for Twinrun's resources. Argo CD ignores the conditions of unknown kinds. To install them:
#   kubectl patch configmap argocd-cm --namespace argocd --patch-file config/argocd/argocd-cm.yaml
data:
  resource.customizations.health.twinrun.dev_ProtectedVM: |
    local health = { status = "Progressing", message = "waiting for the operator" }
    if obj.metadata.deletionTimestamp ~= nil then
      health.message = "deletion is in progress"
      return health
    end
    if obj.status == nil or obj.status.conditions == nil then
      return health
    end
    if obj.status.observedGeneration ~= nil and obj.status.observedGeneration ~= obj.metadata.generation then
      health.message = "waiting for the operator to reconcile the latest spec"
      return health
    end
    local conditions = {}
    for _, condition in ipairs(obj.status.conditions) do
      conditions[condition.type] = condition
    end
    local stalled, ready = conditions.Stalled, conditions.Ready
    if stalled ~= nil and stalled.status == "True" then
      return { status = "Degraded", message = stalled.message }
    end
    local power = obj.status.power
    if power ~= nil and power.phase ~= "Stopped" then
      return { status = "Progressing", message = power.message }
    end
    if power ~= nil and obj.spec.runState == "Stopped" then
      return { status = "Healthy", message = power.message }
    end
    if ready == nil then
      return health
    end
    health.message = ready.message
    local degraded = { Unprotected = true, FailoverBlocked = true, NotConverging = true, NotRunning = true }
    -- A VM runs alone from its boot until its standby has started. Degraded would fail a sync that waits for it.
    local running, components = conditions.Running, conditions.ComponentsHealthy
    if running ~= nil and running.status == "True" and components ~= nil and components.status == "True" then
      local os = require("os")
      local fiveMinutesAgo = os.date("%Y-%m-%dT%H:%M:%SZ", os.time(os.date("!*t")) - 300)
      degraded.Unprotected = running.lastTransitionTime <= ready.lastTransitionTime or running.lastTransitionTime < fiveMinutesAgo
    end
    if ready.status == "True" then
      health.status = "Healthy"
    elseif degraded[ready.reason] then
      health.status = "Degraded"
    end
    return health
  resource.customizations.health.twinrun.dev_GuestPair: |
    local health = { status = "Progressing", message = "no agent has reported yet" }
    if obj.status == nil or obj.status.sides == nil then
      return health
    end
    for _, side in ipairs(obj.status.sides) do
      if side.trouble ~= nil then
        return { status = "Degraded", message = side.node .. ": " .. side.trouble }
      end
      for _, condition in ipairs(side.conditions or {}) do
        if condition.type == "QuorumReachable" and condition.status == "False" then
          return { status = "Degraded", message = side.node .. ": " .. condition.message }
        end
      end
      if side.role == "primary" then
        local isProtected = side.state == "protected"
        health = { status = isProtected and "Healthy" or "Progressing", message = side.node .. " is the primary: " .. side.state }
      end
    end
    return health
  # Replaces the built-in check, which sees only the first replica of an adopted VirtualMachine. That one is paused as a standby.
  resource.customizations.health.kubevirt.io_VirtualMachine: |
    if obj.metadata.deletionTimestamp ~= nil then
      return { status = "Progressing", message = "deletion is in progress" }
    end
    local node = (obj.metadata.annotations or {})["twinrun.dev/primary-node"]
    if node ~= nil then
      return { status = "Healthy", message = "the VM runs on " .. node }
    end
    local status, conditions = obj.status or {}, {}
    for _, condition in ipairs(status.conditions or {}) do
      conditions[condition.type] = condition.status == "True"
    end
    local health = { status = "Progressing", message = status.printableStatus or "waiting for KubeVirt" }
    if conditions.Paused or (conditions.Ready == false and not status.created) then
      health.status = "Suspended"
    elseif conditions.Ready then
      health.status = "Healthy"
    end
    return health
