{{- include "twinrun.prepareValues" . -}}
{{- if .Values.admissionPolicies.enabled }}
# KubeVirt takes snapshots, backups and clones of a VirtualMachine that runs from the volumes of its own instance, and freezes and
# thaws the guest's file systems there. That is one side of the guest, which may be the one that waits: its disk may be half
# copied, and a guest that is taken over while it is frozen would be thawed by nobody. A restore puts other volumes under one side.
# Asked for each ProtectedVM there is in the namespace.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-guest-snapshots
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  failurePolicy: {{ .Values.admissionPolicies.lookupFailurePolicy }}
  paramKind: { apiVersion: twinrun.dev/v1alpha1, kind: ProtectedVM }
  matchConstraints:
    resourceRules:
      - apiGroups: [snapshot.kubevirt.io]
        apiVersions: ["*"]
        resources: [virtualmachinesnapshots, virtualmachinerestores]
        operations: [CREATE]
      - apiGroups: [backup.kubevirt.io]
        apiVersions: ["*"]
        resources: [virtualmachinebackups, virtualmachinebackuptrackers]
        operations: [CREATE]
      - apiGroups: [clone.kubevirt.io]
        apiVersions: ["*"]
        resources: [virtualmachineclones]
        operations: [CREATE]
  variables:
    # Of all these kinds only a restore has a target that is there already.
    - name: subject
      expression: >-
        request.resource.resource == 'virtualmachinerestores' ? dyn(object.spec).?target.orValue({})
        : dyn(object.spec).?source.orValue({})
    - name: machine
      expression: "variables.subject.?kind.orValue('') == 'VirtualMachine' ? variables.subject.?name.orValue('') : ''"
    # One that was recovered has the name of its ProtectedVM.
    - name: protected
      expression: >-
        params.spec.?recoverFrom.?use.orValue('') == 'Takeover' ? params.metadata.name
        : params.spec.?virtualMachineRef.?name.orValue('')
  validations:
    - expression: variables.machine == '' || variables.protected != variables.machine
      messageExpression: >-
        'VirtualMachine ' + variables.machine + ' is protected by Twinrun (ProtectedVM ' + params.metadata.name
        + '), and this would see one of its two sides only: copy its disks with kubectl twinrun export ' + params.metadata.name
        + ' --live, or end the protection first (kubectl twinrun unprotect)'
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-guest-snapshots
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  policyName: twinrun-guest-snapshots
  # In the namespace of what is made.
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
{{- end }}
