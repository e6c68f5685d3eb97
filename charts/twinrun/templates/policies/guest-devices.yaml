{{- include "twinrun.prepareValues" . -}}
{{- if .Values.admissionPolicies.enabled }}
# What is plugged into one side of a guest the other side's QEMU does not have, and a takeover would lose it: the guest would find
# itself without a disk or a card; and both sides have to have the same processors and memory. KubeVirt plugs by changing the
# instance's spec, whoever asked for it and however; and it does so when a VirtualMachine that runs is changed, which is refused
# where a person sees it. What KubeVirt's controller writes into a VirtualMachine it does not act upon there.
{{- $controller := include "twinrun.isKubevirtController" . }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-guest-devices
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [kubevirt.io]
        apiVersions: ["*"]
        resources: [virtualmachineinstances, virtualmachines]
        operations: [UPDATE]
  matchConditions:
    # A VirtualMachine whose guest migrates has no marks in its template yet. One with held-at does not run, and may be changed.
    - name: is-of-a-guest
      expression: >-
        request.resource.resource == 'virtualmachineinstances' ?
        'twinrun.dev/guest' in oldObject.metadata.?annotations.orValue({}) :
        'twinrun.dev/guest' in oldObject.spec.?template.?metadata.?annotations.orValue({})
        || ('twinrun.dev/original' in oldObject.metadata.?annotations.orValue({})
        && !('twinrun.dev/held-at' in oldObject.metadata.?annotations.orValue({})))
    - name: not-by-twinrun
      expression: request.userInfo.username != '{{ include "twinrun.username" (list . "twinrun-operator") }}'
    - name: not-kubevirt-writing-a-machine
      expression: "!({{ $controller }} && request.resource.resource == 'virtualmachines')"
  variables:
    - name: before
      expression: >-
        request.resource.resource == 'virtualmachineinstances' ? oldObject.spec : oldObject.spec.?template.?spec.orValue({})
    - name: after
      expression: >-
        request.resource.resource == 'virtualmachineinstances' ? object.spec : object.spec.?template.?spec.orValue({})
    - name: volumesBefore
      expression: >-
        variables.before.?volumes.orValue([]).map(each, each.name + ' ' + each.?persistentVolumeClaim.?claimName.orValue('')
        + each.?dataVolume.?name.orValue('')) + variables.before.?utilityVolumes.orValue([]).map(each, each.name)
    - name: volumesAfter
      expression: >-
        variables.after.?volumes.orValue([]).map(each, each.name + ' ' + each.?persistentVolumeClaim.?claimName.orValue('')
        + each.?dataVolume.?name.orValue('')) + variables.after.?utilityVolumes.orValue([]).map(each, each.name)
    - name: cardsBefore
      expression: variables.before.?domain.?devices.?interfaces.orValue([]).map(each, each.name + each.?state.orValue(''))
    - name: cardsAfter
      expression: variables.after.?domain.?devices.?interfaces.orValue([]).map(each, each.name + each.?state.orValue(''))
    - name: sizeBefore
      expression: >-
        [dyn(variables.before.?domain.?cpu.?sockets.orValue(0)), dyn(variables.before.?domain.?cpu.?cores.orValue(0)),
        dyn(variables.before.?domain.?cpu.?threads.orValue(0)), dyn(variables.before.?domain.?memory.?guest.orValue('')),
        dyn(variables.before.?domain.?cpu.?features.orValue([])), dyn(variables.before.?domain.?features.?hyperv.orValue({})),
        dyn(variables.before.?domain.?resources.?requests.?memory.orValue(''))]
    - name: sizeAfter
      expression: >-
        [dyn(variables.after.?domain.?cpu.?sockets.orValue(0)), dyn(variables.after.?domain.?cpu.?cores.orValue(0)),
        dyn(variables.after.?domain.?cpu.?threads.orValue(0)), dyn(variables.after.?domain.?memory.?guest.orValue('')),
        dyn(variables.after.?domain.?cpu.?features.orValue([])), dyn(variables.after.?domain.?features.?hyperv.orValue({})),
        dyn(variables.after.?domain.?resources.?requests.?memory.orValue(''))]
  validations:
    - expression: variables.volumesAfter == variables.volumesBefore
      message: >-
        no volume can be plugged into a guest, or out of it, or be moved to another claim, while Twinrun protects it, for its other
        side would not have it:
        end the protection (kubectl twinrun unprotect), change the VirtualMachine, restart it, protect it again
      reason: Forbidden
    - expression: variables.cardsAfter == variables.cardsBefore
      message: >-
        no network card can be plugged into a guest or out of it while Twinrun protects it, for its other side would not have it:
        end the protection (kubectl twinrun unprotect), change the VirtualMachine, restart it, protect it again
      reason: Forbidden
    - expression: variables.sizeAfter == variables.sizeBefore
      message: >-
        processors and memory of a guest cannot be changed while Twinrun protects it, for both its sides have to have the same:
        end the protection (kubectl twinrun unprotect), change the VirtualMachine, restart it, protect it again
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-guest-devices
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  policyName: twinrun-guest-devices
  validationActions: [Deny]
{{- end }}
