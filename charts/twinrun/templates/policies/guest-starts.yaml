{{- include "twinrun.prepareValues" . -}}
{{- if .Values.admissionPolicies.enabled }}
# After the live protection switch, the VirtualMachine's own disks are stale. A VMI created before the operator updates the
# template would run a second copy of the VM. Evaluated for each GuestPair.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-guest-starts
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  failurePolicy: {{ .Values.admissionPolicies.lookupFailurePolicy }}
  paramKind: { apiVersion: twinrun.dev/v1alpha1, kind: GuestPair }
  matchConstraints:
    resourceRules:
      - apiGroups: [kubevirt.io]
        apiVersions: ["*"]
        resources: [virtualmachineinstances]
        operations: [CREATE]
    objectSelector:
      matchExpressions:
        - { key: twinrun.dev/guest, operator: DoesNotExist }
  matchConditions:
    - name: is-of-a-guest-that-migrates
      expression: >-
        params != null && has(params.spec.liveProtection)
        && params.spec.sides.exists(side, side.vmi.namespace == request.namespace
        && side.vmi.name == object.metadata.?name.orValue(''))
  validations:
    # If the VM stayed on the source in this attempt, its disks are current, even while the GuestPair still exists.
    - expression: >-
        params.?status.?sides.orValue([]).exists(side, side.node == params.spec.liveProtection.sourceNode
        && has(side.liveProtection) && side.liveProtection.attempt == params.spec.liveProtection.attempt
        && side.liveProtection.phase == 'Stayed' && side.liveProtection.?reason.orValue('') != 'OwnedElsewhere')
      messageExpression: >-
        'VirtualMachineInstance ' + object.metadata.name + ' cannot be started while Twinrun migrates the VM, which may run on '
        + 'its other node by now: see status.liveProtection of its ProtectedVM'
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-guest-starts
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  policyName: twinrun-guest-starts
  paramRef:
    namespace: {{ .Namespace | quote }}
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
{{- end }}
