{{- include "twinrun.prepareValues" . -}}
{{- if .Values.admissionPolicies.enabled }}
# When a guest has migrated, the disks of its VirtualMachine are old, and only the operator changes the template. An instance that is
# made from the template before that would be a second guest. Asked for each GuestPair there is.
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
    # A guest that has stayed in this attempt has its newest disks where they were, however long its pair takes to go.
    - expression: >-
        params.?status.?sides.orValue([]).exists(side, side.node == params.spec.liveProtection.sourceNode
        && has(side.liveProtection) && side.liveProtection.attempt == params.spec.liveProtection.attempt
        && side.liveProtection.phase == 'Stayed' && side.liveProtection.?reason.orValue('') != 'OwnedElsewhere')
      messageExpression: >-
        'VirtualMachineInstance ' + object.metadata.name + ' cannot be started while Twinrun migrates its guest, which may run on '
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
